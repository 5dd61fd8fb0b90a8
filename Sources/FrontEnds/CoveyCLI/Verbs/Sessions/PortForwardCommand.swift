internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// `covey port-forward`.
struct PortForwardCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "port-forward", abstract: "Forward local ports to a VM.",
        discussion: """
            The VM needs no network: the guest agent connects to 127.0.0.1 in the VM, then tries ::1. A rule is \
            [BIND:]LOCAL:REMOTE. LOCAL 0 picks a free port, and REMOTE can be a Unix socket path. Press Ctrl-C to stop.

            Example: covey port-forward web 8080:80
            """)

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The VM.")
    var vm: String

    @Argument(help: "Forwarding rules: [BIND:]LOCAL:REMOTE.")
    var rules: [ForwardRule]

    func perform() async throws -> Int32 {
        return try await global.connect { client in
            _ = try await client.machines.get(vm)
            let forwarding = Forwarding(client: client, machine: vm, reactor: try Reactor())
            let listeners = try rules.map { try forwarding.listen($0) }
            for listener in listeners { Standard.output("\(listener.endpoint) -> \(vm):\(listener.remote)\n") }
            let signals = SignalStream([SIGINT, SIGTERM])
            defer { signals.stop() }
            return try await withThrowingTaskGroup(of: Bool.self) { group in
                for listener in listeners {
                    group.addTask {
                        try await forwarding.serve(listener)
                        return false
                    }
                }
                group.addTask {
                    for await _ in signals.signals { return true }
                    return true
                }
                defer { group.cancelAll() }
                while let isAsked = try await group.next() { if isAsked { break } }
                return ErrorCode.cancelled.exitCode
            }
        }
    }
}
