internal import CoveyModel

/// A value as the entries that ``AppliedValues`` stores, and that a file and a user's commands own one by one.
extension StackField {
    /// These are compared by a rule, or renamed in a copy of the stack. All others are stored as digests.
    private static let plainKeys = ["ports", "clusterPorts", "volumes", "networks", "stopSignal", "block6"]

    /// Whether its entries are independent. The order of a command and of a VM's interfaces is part of the value.
    var hasEntries: Bool {
        switch form {
        case .map: true
        case .list, .set: !hasWords && name != "networks"
        case .text, .number, .flag: false
        }
    }

    /// What is stored of a declared value.
    func entries(_ value: StackValue) -> [String] {
        switch value {
        case .map(let pairs): pairs.map { entry($0.key, $0.value) }.sorted()
        case .list(let items) where hasEntries: items.map(entry)
        case .list(let items): [entry(items.joined(separator: "\n"))]
        case _ where name == "userData": [entry("\(value != .unset)")]
        case _: [entry(value.shown)]
        }
    }

    /// Whether a value without entries is still one of those that were applied.
    func isAmong(_ applied: [String], _ present: StackValue?) -> Bool {
        guard let present = present ?? standard ?? empty else { return false }
        guard Self.plainKeys.contains(name) else { return entries(present).contains(where: applied.contains) }
        return applied.contains { text in
            let value: StackValue = empty == nil ? .text(text) : .list(text.split(separator: "\n").map(String.init))
            return isFulfilled(value, by: present)
        }
    }

    /// The declared entries, and those present ones that the file has never had and that are not in their way.
    func merging(_ declared: StackValue, with present: StackValue?, applied: [String], portsByAge: [PublishedPort])
        -> StackValue
    {
        let dropped = Set(applied).subtracting(entries(declared))
        switch (declared, present) {
        case (.map(let wanted), .map(let pairs)?):
            return .map(pairs.filter { !dropped.contains(entry($0.key, $0.value)) }.merging(wanted) { $1 })
        case (.list(let wanted), .list(let items)?):
            let others = unclaimed(items, wanted: wanted, dropped: dropped, portsByAge: portsByAge)
            guard !others.isEmpty else { return declared }
            if Set(items) == Set(wanted + others) { return .list(items) }
            if case .set = form { return .list((wanted + others).sorted()) }
            return .list(wanted + others)
        case _: return declared
        }
    }

    private func unclaimed(_ items: [String], wanted: [String], dropped: Set<String>, portsByAge: [PublishedPort])
        -> [String]
    {
        guard name == "ports" || name == "clusterPorts" else {
            let taken = Set(wanted.flatMap(places))
            // The files of cloud-init belong to `userData`.
            return items.filter { !dropped.contains(entry($0)) && taken.isDisjoint(with: places($0)) }
                .filter { name != "files" || !HostFile.seedPaths.contains(HostFile($0)?.target ?? "") }
        }
        // A declared port may leave the host's side open. It then means the oldest that the daemon could have chosen.
        func rank(_ port: PublishedPort) -> Int {
            let age: Int = portsByAge.firstIndex(of: port) ?? portsByAge.count
            return Permission.tenantPorts.contains(port.hostPort) ? age : age + portsByAge.count + 1
        }
        let present: [PublishedPort] = items.compactMap { PublishedPort($0) }.sorted { rank($0) < rank($1) }
        let declared = wanted.compactMap { PublishedPort($0) }
        return present.compared(to: declared).extra
            .compared(to: dropped.sorted().compactMap { PublishedPort($0) }).extra
            .filter { !declared.contains(where: $0.overlaps) }.map(\.description)
    }

    /// What no two items of the list can share.
    private func places(_ item: String) -> [String] {
        switch name {
        case "volumes": VolumeMount(item).map { [$0.volume, $0.path] } ?? [item]
        case "shares": [SharedFolder(item)?.path ?? item]
        case "files": [HostFile(item)?.target ?? item]
        case "tmpfs", "spread", "colocate": [String(item.prefix { $0 != ":" && $0 != "," })]
        case "secrets", "secretFiles", "ulimits", "extraHosts": [String(item.prefix { $0 != "=" })]
        case _: [item]
        }
    }

    private func entry(_ item: String) -> String {
        if Self.plainKeys.contains(name) { return item }
        return entry("", name == "files" ? HostFile(item)?.target ?? item : item)
    }

    private func entry(_ key: String, _ value: String) -> String { MachineShape.digest([key: value]) }
}
