extension PublishedPort {
    /// So many ports one machine publishes: one transaction of the store holds a machine with all of them.
    package static let limit = 32

    /// Throws ``ErrorCode/invalid`` for more than ``limit``, or two that cannot be published at once.
    package static func check(_ ports: [PublishedPort]) throws(CoveyError) {
        guard ports.count <= limit else {
            throw CoveyError(
                .invalid, "too many published ports (\(ports.count))",
                remedy: "use at most \(limit); all ports are reachable at the VM's own address")
        }
        for (index, port) in ports.enumerated() {
            if let other = ports[..<index].first(where: { $0.overlaps(port) }) {
                throw CoveyError(
                    .invalid, "\(port) and \(other) use the same host port", remedy: "publish each port once")
            }
        }
    }
}
