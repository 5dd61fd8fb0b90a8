internal import ArgumentParser
internal import CoveyModel

extension AddressBlock: ExpressibleByArgument {
    package init?(argument: String) { self.init(argument) }
}

extension ExtraHost: ExpressibleByArgument {
    package init?(argument: String) { self.init(argument) }
}

extension IPv6Choice: ExpressibleByArgument {
    package init?(argument: String) { self.init(argument) }
}

extension EgressPolicy: ExpressibleByArgument {
    package init?(argument: String) { self.init(argument) }
}

extension EgressChoice: ExpressibleByArgument {
    package init?(argument: String) { self.init(argument) }
}

/// `NET[:ip=…,ip6=…,mac=…]`, or `none`.
struct NetworkArgument: ExpressibleByArgument, Sendable {
    /// Nil is none.
    let attachment: NetworkAttachment?

    init?(argument: String) {
        if argument == "none" {
            attachment = nil
            return
        }
        guard let read = NetworkAttachment(argument) else { return nil }
        attachment = read
    }
}

extension [NetworkArgument] {
    /// The networks; nil where nothing is said, empty for `none`. Errors: `none` beside others.
    func networks() throws -> [NetworkAttachment]? {
        let named = compactMap(\.attachment)
        guard named.isEmpty || named.count == count else {
            throw ValidationError("--network none cannot be combined with other networks")
        }
        return isEmpty ? nil : named
    }
}

/// `[BIND:]HOST:GUEST[/udp]`, where both may be ranges.
struct PublishArgument: ExpressibleByArgument, Sendable {
    let ports: [PublishedPort]

    init?(argument: String) {
        guard let ports = PublishedPort.list(argument) else { return nil }
        self.ports = ports
    }
}

/// `[BIND:]HOST[/udp]`, where HOST may be a range.
struct UnpublishArgument: ExpressibleByArgument, Sendable {
    let ports: [HostPort]

    init?(argument: String) {
        guard let ports = HostPort.list(argument) else { return nil }
        self.ports = ports
    }
}

/// A bound on what an interface passes: `10M[,burst=1M][,packets=N]`, or `none`.
struct NetworkLimitArgument: ExpressibleByArgument, Sendable {
    /// One without any bound is none.
    let limit: TrafficLimit

    init?(argument: String) {
        guard let limit = argument == "none" ? TrafficLimit() : TrafficLimit(argument, operations: "packets") else {
            return nil
        }
        self.limit = limit
    }
}

/// A bound on what a disk passes: `50M[,burst=1M][,iops=N]`, or `none`.
struct DiskLimitArgument: ExpressibleByArgument, Sendable {
    /// One without any bound is none.
    let limit: TrafficLimit

    init?(argument: String) {
        guard let limit = argument == "none" ? TrafficLimit() : TrafficLimit(argument, operations: "iops") else {
            return nil
        }
        self.limit = limit
    }
}
