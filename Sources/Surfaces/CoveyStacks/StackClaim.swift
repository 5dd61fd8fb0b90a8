internal import CoveyModel

/// An entry of a VM or a service that can keep another from having the same volume, port or address.
struct StackClaim: Hashable {
    let key: String
    let item: String
    /// Such as `volume data`. Only claims of one subject exclude each other.
    let subject: String

    /// - Parameter volumes: The volumes that exist or will. A service gets its own for any other name.
    static func all(of fields: [String: StackValue], volumes: Set<String>) -> [StackClaim] {
        // Such VMs take turns.
        let takesTurns = fields["claimAtStart"] == .flag(true)
        return ["volumes", "ports", "clusterPorts", "networks"].flatMap { key -> [StackClaim] in
            guard case .list(let items)? = fields[key], !takesTurns || !["volumes", "ports"].contains(key) else {
                return []
            }
            return items.compactMap { item in
                subject(of: item, key, volumes).map { StackClaim(key: key, item: item, subject: $0) }
            }
        }
    }

    private static func subject(of item: String, _ key: String, _ volumes: Set<String>) -> String? {
        switch key {
        case "volumes": VolumeMount(item).flatMap { volumes.contains($0.volume) ? "volume \($0.volume)" : nil }
        case "networks": NetworkAttachment(item)?.address.map { "address \($0)" }
        case _: PublishedPort(item).flatMap { $0.hostPort == 0 ? nil : "port \($0.hostPort)" }
        }
    }

    func excludes(_ other: StackClaim) -> Bool {
        guard subject == other.subject else { return false }
        if key == "volumes" { return [item, other.item].contains { VolumeMount($0)?.readOnly == false } }
        guard let port = PublishedPort(item), let rival = PublishedPort(other.item) else { return true }
        let isShared = key == "clusterPorts" && other.key == key && port.place == rival.place
        return port.overlaps(rival) && !isShared
    }
}
