internal import CoveyModel

/// The `config` object of an image. Source: OCI image specification, config.md; Docker's image specification.
struct ExecutionSettings: Decodable, Hashable, Sendable {
    private struct Key: CodingKey {
        let stringValue: String
        var intValue: Int? { nil }

        init(stringValue: String) { self.stringValue = stringValue }
        init?(intValue: Int) { nil }
    }

    /// Docker's `Healthcheck`. Times are in nanoseconds, and 0 is the default.
    private struct Health: Decodable {
        var test: [String]?
        var interval: Int64?
        var timeout: Int64?
        var startPeriod: Int64?
        var startInterval: Int64?
        var retries: Int?

        enum CodingKeys: String, CodingKey {
            case test = "Test"
            case interval = "Interval"
            case timeout = "Timeout"
            case startPeriod = "StartPeriod"
            case startInterval = "StartInterval"
            case retries = "Retries"
        }
    }

    /// Any JSON value, reduced to whether it is set: builders write unused fields as null, "", 0, false, [] or {}.
    private struct Presence: Decodable {
        let isSet: Bool

        init(from decoder: any Decoder) throws {
            if let object = try? decoder.container(keyedBy: Key.self) {
                isSet = !object.allKeys.isEmpty
            } else if let array = try? decoder.unkeyedContainer() {
                isSet = !array.isAtEnd
            } else {
                let value = try decoder.singleValueContainer()
                let text = (try? value.decode(String.self)) ?? ""
                let number = (try? value.decode(Double.self)) ?? 0
                isSet = !text.isEmpty || number != 0 || (try? value.decode(Bool.self)) == true
            }
        }
    }

    /// What the settings come to, before the checks on their size.
    private(set) var configuration = ImageConfiguration()

    init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: Key.self)
        var ignored = Set(
            try fields.allKeys.filter { try fields.decodeIfPresent(Presence.self, forKey: $0)?.isSet == true }
                .map(\.stringValue))
        func take<Value: Decodable>(_ name: String, _ type: Value.Type) throws -> Value? {
            guard ignored.contains(name) else { return nil }
            let value = try fields.decode(type, forKey: Key(stringValue: name))
            ignored.remove(name)
            return value
        }
        func keys(_ name: String) -> [String] {
            let object = try? fields.nestedContainer(keyedBy: Key.self, forKey: Key(stringValue: name))
            return ExecutionSettings.bounded(object?.allKeys.map(\.stringValue) ?? [])
        }
        var image = ImageConfiguration(
            entrypoint: try take("Entrypoint", [String].self) ?? [], command: try take("Cmd", [String].self) ?? [],
            workingDirectory: try take("WorkingDir", String.self), user: try take("User", String.self))
        for line in try take("Env", [String].self) ?? [] {
            guard let sign = line.firstIndex(of: "="), sign != line.startIndex else { continue }
            image.environment[String(line[..<sign])] = String(line[line.index(after: sign)...])
        }
        // The image runs without the remaining fields, so a malformed one is reported as ignored.
        if let signal = try? take("StopSignal", String.self) {
            if LinuxSignal.number(signal) == nil { ignored.insert("StopSignal") } else { image.stopSignal = signal }
        }
        let shell = (try? take("Shell", [String].self)) ?? ["/bin/sh", "-c"]
        if let health = try? take("Healthcheck", Health.self), (health.test?.first ?? "NONE") != "NONE" {
            image.healthCheck = ExecutionSettings.probe(health, shell: shell)
            if image.healthCheck == nil { ignored.insert("Healthcheck") }
            if (health.startInterval ?? 0) != 0 { ignored.insert("Healthcheck.StartInterval") }
        }
        if let labels = try? take("Labels", [String: String].self) {
            let size = labels.reduce(0) { $0 + $1.key.utf8.count + $1.value.utf8.count + 8 }
            if size > 32 << 10 { ignored.insert("Labels") } else { image.labels = labels }
        }
        image.volumes = keys("Volumes")
        image.exposedPorts = keys("ExposedPorts")
        image.ignored = ExecutionSettings.bounded(Array(ignored))
        configuration = image
    }

    private static func bounded(_ texts: [String]) -> [String] {
        texts.sorted().prefix(64).map { String(decoding: $0.utf8.prefix(256), as: UTF8.self) }
    }

    private static func probe(_ health: Health, shell: [String]) -> Probe? {
        guard let test = health.test, test.count > 1, test[0] == "CMD" || test[0] == "CMD-SHELL" else { return nil }
        func time(_ nanoseconds: Int64?, or usual: Duration) -> Duration {
            guard let nanoseconds, nanoseconds > 0 else { return usual }
            return min(max(.nanoseconds(nanoseconds), .milliseconds(100)), .seconds(3600))
        }
        let period = time(health.interval, or: .seconds(30))
        let retries = health.retries ?? 0
        // Docker first checks after one interval. Covey checks at once, so earlier failures must not count.
        let probe = Probe(
            .exec((test[0] == "CMD" ? [] : shell) + Array(test.dropFirst())), period: period,
            timeout: time(health.timeout, or: .seconds(30)),
            startPeriod: max(period, time(health.startPeriod, or: .zero)),
            failures: retries > 0 ? min(retries, 1000) : 3)
        do { try probe.check() } catch { return nil }
        return probe
    }
}
