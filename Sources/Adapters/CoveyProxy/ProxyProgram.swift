internal import CoveyModel
internal import CoveyNetwork
internal import CoveySystem
internal import Glibc
internal import NIOCore
internal import NIOPosix

/// The egress proxy's process: `covey` with ``argument``, started by ``ProxyProcess``.
package enum ProxyProgram {
    package static let argument = "--egress-proxy"
    /// The descriptor of the listening control socket.
    static let control: Int32 = 3

    /// Returns the exit status.
    package static func run() async -> Int32 {
        do {
            try await serve()
            return 0
        } catch {
            report(error)
            return 1
        }
    }

    private static func serve() async throws {
        let state = ProxyState()
        let group = MultiThreadedEventLoopGroup(numberOfThreads: min(System.coreCount, 4))
        func listen(_ entrance: Route.Entrance) async throws -> UInt16 {
            let host = fileExists("/proc/sys/net/ipv6") ? "::" : "0.0.0.0"
            return try await UInt16(
                ProxyListener(state: state, entrance: entrance).bind(host, on: group).localAddress?.port ?? 0)
        }
        let ports = try await ProxyPorts(
            general: listen(.general), scoped: listen(.scoped), forward: listen(.forward), host: listen(.host))
        let reactor = try Reactor()
        let pool = BlockingPool("covey-proxy")
        var stops = false
        while !stops {
            try await reactor.readable(control)
            guard let accepted = try acceptUnix(control) else { continue }
            let stream = try ByteStream(accepted, reactor: reactor)
            do {
                stops = try await withDeadline(.seconds(10), "serving the daemon") {
                    let request = try await stream.receive(ProxyRequest.self)
                    try await stream.send(pool.run { try state.handle(request, ports: ports) })
                    return request.stops
                }
            } catch { report(error) }
        }
    }

    private static func report(_ error: any Error) {
        let line = "\(error)\n"
        _ = write(STDERR_FILENO, line, line.utf8.count)
    }
}
