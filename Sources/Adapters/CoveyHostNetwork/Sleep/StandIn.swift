internal import CoveyModel
internal import CoveyNetwork
internal import CoveySystem
internal import Glibc
internal import Synchronization

/// A tap on a bridge that stands in for all of its sleeping VMs (ADR 97). It exists for as long as it is open.
///
/// It gets only what the firewall would have let reach them. Its calls block, except ``serve(on:requests:)``.
final class StandIn: Sendable {
    /// The taps have a virtio header, which says nothing without offloads.
    private static let virtioHeader = [UInt8](repeating: 0, count: 10)
    private static let largestFrame = 9216

    let name: String
    let index: Int32
    private let tap: FileDescriptor
    private let table = Mutex(SleeperTable())

    init(named name: String) throws {
        self.name = name
        let tap = try TapDevice.makeTemporary(name)
        try check("fcntl", name) { fcntl(tap.raw, F_SETFL, O_NONBLOCK) }
        self.tap = tap
        index = Int32(if_nametoindex(name))
        if HostSetting.hasIPv6Tree { try HostSetting("net/ipv6/conf/\(name)/disable_ipv6").set("1") }
    }

    /// See ``SleeperTable/update(_:on:routers:)``.
    func update(_ interfaces: [HostedInterface], on network: NetworkSpec, routers: Set<MACAddress>)
        -> [InterfaceKey: [[UInt8]]]
    {
        table.withLock { $0.update(interfaces, on: network, routers: routers) }
    }

    /// Handles frames until the task is cancelled or the link is deleted.
    func serve(on reactor: Reactor, requests: AsyncStream<WakeRequest>.Continuation) async throws {
        while true {
            try await reactor.readable(tap.raw)
            var woken: Set<WakeRequest> = []
            for _ in 0..<256 {
                guard let bytes = try readSome(tap.raw, limit: Self.largestFrame) else { break }
                guard let frame = EthernetFrame(Array(bytes.dropFirst(Self.virtioHeader.count))) else { continue }
                switch table.withLock({ $0.take(frame) }) {
                // A reply that is lost is asked for again.
                case .reply(let answer): _ = try? writeSome(tap.raw, (Self.virtioHeader + answer)[...])
                case .wake(let request): if woken.insert(request).inserted { requests.yield(request) }
                case nil: break
                }
            }
        }
    }

    /// Sends frames out of a VM's tap. Through the bridge, they would be tracked and translated a second time.
    static func deliver(_ frames: [[UInt8]], to tap: String) throws(SystemError) {
        let kind = Int32(SOCK_RAW.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)
        let packets = FileDescriptor(owning: try check("socket", "AF_PACKET") { socket(AF_PACKET, kind, 0) })
        // `struct sockaddr_ll` of packet(7).
        let link = UInt16(AF_PACKET).native + [0, 0] + if_nametoindex(tap).native + [UInt8](repeating: 0, count: 12)
        let raw = packets.raw
        for frame in frames {
            try check("sendto", tap) {
                link.withUnsafeBytes { address in
                    let target = address.baseAddress?.assumingMemoryBound(to: sockaddr.self)
                    return sendto(raw, frame, frame.count, 0, target, socklen_t(address.count))
                }
            }
        }
        try packets.close()
    }
}
