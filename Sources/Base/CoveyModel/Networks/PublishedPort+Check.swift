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

extension [PublishedPort] {
    /// The declared ports that none of these satisfies, and those of these that are not declared.
    package func compared(to declared: [PublishedPort]) -> (missing: [PublishedPort], extra: [PublishedPort]) {
        var (missing, extra) = ([PublishedPort](), self)
        for port in declared.filter({ $0.hostPort != 0 }) + declared.filter({ $0.hostPort == 0 }) {
            if let index = extra.firstIndex(where: { $0.satisfies(port) }) {
                extra.remove(at: index)
            } else {
                missing.append(port)
            }
        }
        return (missing, extra)
    }
}
