internal import CoveyModel
internal import CoveyNetwork
internal import CoveySystem
internal import Glibc
internal import Synchronization

/// Gives each bridge with sleeping VMs a ``StandIn``, and leads their MAC addresses to it. Its calls block.
final class StandIns: Sendable {
    private struct Entry {
        let standIn: StandIn
        let reader: Task<Void, any Error>
        /// Those that the bridge sends to it.
        var macs: Set<MACAddress> = []
    }

    private struct State {
        var reactor: Reactor?
        var entries: [NetworkID: Entry] = [:]
    }

    let requests = AsyncStream.makeStream(of: WakeRequest.self, bufferingPolicy: .bufferingNewest(4096))
    private let names: HostNames
    private let state = Mutex(State())

    init(_ names: HostNames) { self.names = names }

    deinit {
        state.withLock { state in
            for entry in state.entries.values { entry.reader.cancel() }
            state.reactor?.shutdown()
        }
    }

    /// Follows the sleepers of a network, and gives those that have woken their frames.
    ///
    /// - Parameters:
    ///   - present: The host's links.
    ///   - taps: Those of the VMs that run.
    func reconcile(
        _ network: HostedNetwork, on bridge: Int32, in wanted: NetworkState, present: [HostLink],
        taps: [InterfaceKey: String], _ links: inout HostLinks
    ) throws {
        let sleepers = wanted.sleepers.filter { $0.network == network.id }
        try state.withLock { state in
            let link = present.first { $0.index == state.entries[network.id]?.standIn.index }
            if link == nil { state.entries.removeValue(forKey: network.id)?.reader.cancel() }
            if link == nil, !sleepers.isEmpty { state.entries[network.id] = try open(network.id, &state.reactor) }
            guard var entry = state.entries[network.id] else { return }
            defer { state.entries[network.id] = entry }
            let standIn = entry.standIn
            if link?.master != bridge || link?.isUp != true || link?.mtu != network.spec.mtu {
                try links.perform(
                    .change(standIn.index, LinkChange(mtu: network.spec.mtu, master: bridge, isUp: true)), standIn.name)
                entry.macs = []
            }
            let macs = Set(sleepers.map(\.mac))
            for mac in entry.macs.subtracting(macs) {
                // The guest's first frame has moved the entry to its own tap.
                do throws(SystemError) {
                    try links.perform(.forwarding(mac, to: standIn.index, isAdded: false), "\(mac)")
                } catch { if !error.isErrno(ENOENT) { throw error } }
                entry.macs.remove(mac)
            }
            let routers = Set(wanted.relays + [HostNames.mac(network.id)])
            let released = standIn.update(sleepers, on: network.spec, routers: routers)
            for (key, frames) in released {
                // Their senders repeat what does not arrive.
                if let tap = taps[key] { try? StandIn.deliver(frames, to: tap) }
            }
            for mac in macs.subtracting(entry.macs) {
                try links.perform(.forwarding(mac, to: standIn.index, isAdded: true), "\(mac)")
                entry.macs.insert(mac)
            }
        }
    }

    /// Removes those of all other networks.
    func keep(_ networks: Set<NetworkID>, _ links: inout HostLinks) throws {
        try state.withLock { state in
            for (network, entry) in state.entries where !networks.contains(network) {
                entry.reader.cancel()
                state.entries[network] = nil
                // Its reader closes it only later, when its name may be needed again.
                do throws(SystemError) { try links.perform(.deleteLink(entry.standIn.index), entry.standIn.name) } catch
                {
                    if !error.isErrno(ENODEV) { throw error }
                }
            }
        }
    }

    private func open(_ network: NetworkID, _ known: inout Reactor?) throws -> Entry {
        let reactor = try known ?? Reactor()
        known = reactor
        let standIn = try StandIn(named: names.standIn(network))
        let reader = Task { [requests] in try await standIn.serve(on: reactor, requests: requests.continuation) }
        return Entry(standIn: standIn, reader: reader)
    }
}

extension NetworkState {
    /// The MAC addresses with which other nodes forward cluster ports.
    var relays: [MACAddress] { clusterPorts?.peers.keys.map(\.mac) ?? [] }
}

extension NetlinkMessage {
    /// Adds or deletes a static entry of a bridge's forwarding table. Source: linux/neighbour.h.
    fileprivate static func forwarding(_ mac: MACAddress, to port: Int32, isAdded: Bool) -> NetlinkMessage {
        let isStatic: UInt16 = 0x40
        let ofMaster: UInt8 = 0x04
        let header: [UInt8] = [UInt8(AF_BRIDGE), 0, 0, 0] + port.native + isStatic.native + [ofMaster, 0]
        var message = NetlinkMessage(
            type: isAdded ? 28 : 29, flags: isAdded ? [.create, .replace, .acknowledge] : .acknowledge, header: header)
        message.add(2, mac.bytes)
        return message
    }
}
