internal import CoveyModel
internal import CoveyNetwork
internal import CoveyStorage
internal import NIOCore
internal import NIOPosix

/// The proxy's connection to the server of a guest's connection, before it is known how to relay them.
struct ServerLink {
    enum Outcome {
        case opened(ServerLink)
        case refused(ConnectionAttempt.Verdict, String)
    }

    private struct OtherDestination: Error {}

    let channel: any Channel
    /// The last of its handlers.
    let end: Splice

    static func open(for connection: Connection, on loop: any EventLoop, done: @escaping (Outcome) -> Void) {
        let end = NIOLoopBound(Splice(), eventLoop: loop)
        checkDestination(of: connection, on: loop).flatMap {
            ClientBootstrap(group: loop).connectTimeout(.seconds(30)).channelOption(.autoRead, value: false)
                .connect(to: connection.destination)
        }.flatMapThrowing { channel in
            try connection.adopt(channel)
            try channel.pipeline.syncOperations.addHandler(end.value)
            return channel
        }.assumeIsolated().whenComplete { result in
            switch result {
            case .success(let channel): done(.opened(ServerLink(channel: channel, end: end.value)))
            case .failure(is OtherDestination): done(.refused(.denied, "no egress rule allows this address"))
            case .failure(let error):
                done(.refused(.failed, "cannot connect to the server: \(Explanation.ofConnecting(error))"))
            }
        }
    }

    /// The firewall does not know the addresses of the guests' HTTP proxy, only its port.
    private static func checkDestination(of connection: Connection, on loop: any EventLoop) -> EventLoopFuture<Void> {
        guard connection.entrance == .forward else { return loop.makeSucceededVoidFuture() }
        let host = connection.route?.forwardProxy?.host
        return NIOThreadPool.singleton.runIfActive(eventLoop: loop) {
            guard let host, HostAddresses.resolve(host).contains(connection.address) else { throw OtherDestination() }
        }
    }

    func add(_ handlers: [any ChannelHandler]) throws {
        for handler in handlers { try channel.pipeline.syncOperations.addHandler(handler, position: .before(end)) }
    }

    /// A new link does not read.
    func setReading(_ isReading: Bool) { _ = channel.setOption(.autoRead, value: isReading) }

    /// Closes it without affecting the guest.
    func abandon() {
        end.separate()
        channel.close(promise: nil)
    }
}
