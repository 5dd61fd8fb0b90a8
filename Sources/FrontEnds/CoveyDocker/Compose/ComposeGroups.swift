internal import CoveyBuild
internal import CoveyHTTP
internal import CoveyModel

/// Predicts which services of a Compose project share a VM, and what happens to one that starts after the others.
struct ComposeGroups {
    private struct Mount {
        /// A volume's name, or a host path.
        let source: String
        let writes: Bool

        var isPath: Bool { source.hasPrefix("/") }

        func overlaps(_ other: Mount) -> Bool {
            "\(source)/".hasPrefix("\(other.source)/") || "\(other.source)/".hasPrefix("\(source)/")
        }
    }

    /// What a VM with a mount keeps for newcomers, unless `docker.memory` is changed.
    private static let room = ByteCount.gibibytes(4)

    private let services: [ComposeService]
    private var mounts: [String: [Mount]] = [:]

    /// - Parameter volumes: The project's volumes by name.
    init(_ services: [ComposeService], volumes: [String: JSONValue]) {
        self.services = services
        for service in services {
            mounts[service.name] = (service.keys["volumes"]?.elements ?? []).compactMap { Self.mount($0, volumes) }
        }
        for service in services {
            for case let entry? in (service.keys["volumes_from"]?.elements ?? []).map(\.text) {
                let (name, mode) = entry.halves(":")
                // The name stands for the volumes of that service's image.
                let inherited = (mounts[name] ?? []) + [Mount(source: "service:\(name)", writes: true)]
                mounts[name] = inherited
                mounts[service.name]? += inherited.map { Mount(source: $0.source, writes: $0.writes && mode != "ro") }
            }
        }
    }

    /// What differs for a service; nil if it has a VM to itself.
    func prediction(for service: ComposeService) -> String? {
        if let late = lateStart(of: service) { return late }
        let usual = services.filter { lateStart(of: $0) == nil }
        if let names = Self.list(group(of: service, among: usual).dropFirst()) {
            return "it runs in one VM with \(names), and cannot be forked or migrated meanwhile"
        }
        let writers = usual.filter { other in
            other.name != service.name && pairs(service, other).contains { $0.isPath && $1.writes }
        }
        return Self.list(writers).map { "it reads what \($0) can write to, and may share a VM with one of them" }
    }

    /// For a service in a profile, which Compose creates when the others are running. Nil if it simply joins them.
    private func lateStart(of service: ComposeService) -> String? {
        guard service.keys["profiles"] != nil else { return nil }
        let running = services.filter { $0.keys["profiles"] == nil }
        let peers = running.filter { areTied(service, $0) }
        func count(_ some: [ComposeService]) -> Int {
            Set(some.map { Set(group(of: $0, among: running).map(\.name)) }).count
        }
        guard let names = Self.list(peers) else { return nil }
        let remedy = "; create it first with docker compose --profile '*' create"
        let needed = peers.filter { peer in
            joins(service, peer)
                || pairs(service, peer).contains { $0.writes && $0.source == $1.source && ($1.writes || !$0.isPath) }
        }
        if count(needed) > 1 { return "it cannot start while \(names) run, since they are in separate VMs" + remedy }
        if count(peers.filter { peer in pairs(service, peer).contains { !$0.isPath && ($0.writes || $1.writes) } }) > 1
        {
            return "while \(names) run in separate VMs, it reads copies of their volumes that were made at its start"
        }
        let limit = service.keys["mem_limit"] ?? service.keys["deploy"]?["resources"]?["limits"]?["memory"]
        let bytes = limit?.whole ?? limit?.text.flatMap { Int64($0) } ?? 0
        guard ByteCount(bytes).withGuestKernel > Self.room else { return nil }
        return "it may not start while \(names) run, whose VM keeps \(Self.room) for other containers" + remedy
    }

    private func group(of service: ComposeService, among candidates: [ComposeService]) -> [ComposeService] {
        var group = [service]
        while let next = candidates.first(where: { other in
            !group.contains { $0.name == other.name } && group.contains { areTied($0, other) }
        }) {
            group.append(next)
        }
        return group
    }

    private func areTied(_ one: ComposeService, _ other: ComposeService) -> Bool {
        joins(one, other) || joins(other, one)
            || pairs(one, other).contains { $0.isPath ? $0.writes && $1.writes : $0.writes || $1.writes }
    }

    private func joins(_ one: ComposeService, _ other: ComposeService) -> Bool {
        ["network_mode", "ipc", "pid"].contains { one.keys[$0]?.text == "service:\(other.name)" }
    }

    /// Their mounts that overlap.
    private func pairs(_ one: ComposeService, _ other: ComposeService) -> [(Mount, Mount)] {
        (mounts[one.name] ?? []).flatMap { own in (mounts[other.name] ?? []).filter(own.overlaps).map { (own, $0) } }
    }

    private static func list(_ services: some Collection<ComposeService>) -> String? {
        services.map(\.name).sorted().unlessEmpty?.joined(separator: ", ")
    }

    private static func mount(_ item: JSONValue, _ volumes: [String: JSONValue]) -> Mount? {
        guard var source = item["source"]?.text, !source.hasSuffix("docker.sock"), !source.hasPrefix("/dev/"),
            !source.hasSuffix("/lib/modules"), source != "/sys/fs/cgroup",
            !SharedFolder(hostPath: source, path: item["target"]?.text ?? "").isHostSetting
        else { return nil }
        if case .bind(let directory, _)? = try? VolumeOptions(
            Fields(volumes[source]), name: "driver", options: "driver_opts"
        ).kind {
            source = directory
        }
        return Mount(source: source, writes: item["read_only"] != .bool(true))
    }
}
