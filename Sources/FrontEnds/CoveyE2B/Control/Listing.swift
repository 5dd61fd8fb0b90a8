internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import FoundationEssentials
internal import HTTPTypes

/// Filtered and paged answers.
struct Listing {
    let call: ControlCall

    /// Clients encode the keys and values twice inside the parameter.
    static func metadata(_ query: String) throws -> [(String, String)] {
        func decoded(_ text: String) throws -> String {
            try RequestTarget.decode(ArraySlice(text.utf8), isQuery: false)
        }
        return try RequestTarget("?" + query).query.map { (try decoded($0.name), try decoded($0.value)) }
    }

    func sandboxes() async throws {
        let target = call.target
        let states = target.query.filter { $0.name == "state" }.flatMap { $0.value.split(separator: ",") }
        let metadata = try Self.metadata(target["metadata"] ?? "")
        let after = try parameter("startedAfter") { try? Date.ISO8601FormatStyle().parse($0) }
        let found = try await Sandbox.all(call.client).filter { sandbox in
            (states.isEmpty || states.contains(sandbox.state[...]))
                && metadata.allSatisfy { sandbox.options.metadata[$0] == $1 }
                && [nil, sandbox.options.template].contains(target["template"])
                && Double(sandbox.machine.metadata.createdAt.milliseconds)
                    >= ((after?.timeIntervalSince1970 ?? 0) * 1000).rounded()
        }
        try await page(found, key: \.vm, json: \.details)
    }

    /// The newest come first, unless the request says otherwise. Keys are ids, which sort by time.
    func page<Item>(_ items: [Item], key: (Item) -> String, json: (Item) -> JSONValue) async throws {
        let limit = try parameter("limit") { Int($0).flatMap { $0 > 0 ? $0 : nil } } ?? 100
        let precedes: (String, String) -> Bool = call.target["order"] == "asc" ? (<) : (>)
        let rest = items.map { (key: key($0), item: $0) }.filter { one in
            call.target["nextToken"].map { precedes($0, one.key) } ?? true
        }.sorted { precedes($0.key, $1.key) }
        try await call.exchange.reply(
            .ok, rest.prefix(limit).map { json($0.item) },
            headers: rest.count > limit ? ["X-Next-Token": rest[limit - 1].key] : [:])
    }

    /// The node's samples of the last hour, and a current one.
    func metrics(of sandbox: Sandbox) async throws {
        let (start, end) = (try parameter("start") { Int64($0) } ?? 0, try parameter("end") { Int64($0) } ?? .max)
        var samples = try await call.client.nodes.history(ofMachine: sandbox.vm)
        if sandbox.isRunning, let figures = try await call.client.machines.stats([sandbox.vm]).first?.figures {
            var current = UsageSample(at: figures.at)
            (current.cpuNanoseconds, current.guest) = (figures.cpuNanoseconds, figures.guest)
            samples.append(current)
        }
        let (cpus, first) = (sandbox.machine.spec.cpus, UsageSample(at: sandbox.machine.metadata.createdAt))
        let values = zip([first] + samples, samples).compactMap { earlier, sample -> JSONValue? in
            let seconds = sample.at.milliseconds / 1000
            guard let guest = sample.guest, start <= seconds, seconds <= end else { return nil }
            // The counter starts again with each run.
            let used = sample.cpus(since: earlier) ?? sample.cpus(since: UsageSample(at: earlier.at)) ?? 0
            return .fields([
                "timestamp": "\(Timestamp(milliseconds: seconds * 1000))", "timestampUnix": seconds, "cpuCount": cpus,
                "cpuUsedPct": JSONValue.number(min(used / Double(cpus), 1) * 100),
                "memTotal": guest.memoryTotal, "memUsed": guest.memoryUsed, "memCache": guest.memoryCached,
                "diskTotal": guest.diskTotal, "diskUsed": guest.diskUsed,
            ])
        }
        try await call.exchange.reply(.ok, values)
    }

    private func parameter<T>(_ name: String, _ parse: (String) -> T?) throws -> T? {
        guard let text = call.target[name] else { return nil }
        guard let value = parse(text) else { throw CoveyError(.invalid, "the parameter \(name) is not valid") }
        return value
    }
}
