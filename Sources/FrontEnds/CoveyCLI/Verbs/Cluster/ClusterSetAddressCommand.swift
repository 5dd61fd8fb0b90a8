internal import ArgumentParser
internal import CoveyModel

/// `covey cluster set-address`.
struct ClusterSetAddressCommand: Verb, HostCommand {
    static let configuration = CommandConfiguration(
        commandName: "set-address", abstract: "Change this node's address. The daemon must be stopped.",
        discussion: """
            The node keeps its VMs and its role, and tells the cluster when its daemon starts. Change one voter at a \
            time. If this node knows no voter's current address, give one with --peer.

            Example: covey cluster set-address 10.0.1.2
            """)

    @OptionGroup var global: GlobalOptions
    @OptionGroup var place: RootOptions

    @Argument(help: "This host's address for the other nodes: IP[:PORT].")
    var address: String

    @Option(help: "On a worker, the new address of a voter: IP[:PORT]. Repeatable.")
    var peer: [String] = []

    func perform() async throws -> Int32 {
        let (new, voters) = (try NodeAddress(text: address), try peer.map { try NodeAddress(text: $0) })
        let previous = try await OfflineActions.current.setAddress(try place.resolved(), new, voters)
        try global.printed.object(["address": "\(new)", "previous": "\(previous)"], name: "\(new)")
        if !global.quiet { Standard.error("covey: start the daemon to apply it\n") }
        return 0
    }
}
