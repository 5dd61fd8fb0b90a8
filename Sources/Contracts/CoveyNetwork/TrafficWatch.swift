package import CoveyModel

/// Tells who talks to the VMs that may sleep. A ``NetworkHost`` that can do so conforms.
package protocol TrafficWatch: Sendable {
    /// TCP connections and data that have arrived for ``NetworkState/sleepers``. It has one reader.
    var wakeRequests: AsyncStream<WakeRequest> { get }

    /// Who has sent TCP or UDP to the watched interfaces since the last call. Resets and the replies of DNS and NTP
    /// servers do not count.
    func takeSenders() async throws -> [MachineID: Set<TrafficSender>]
}

package enum TrafficSender: Hashable, Sendable {
    /// Anything that the host has routed, such as the client of a published port.
    case routed
    /// A VM of the same network.
    case neighbour(MACAddress)
}

package struct WakeRequest: Hashable, Sendable {
    package let machine: MachineID
    package let sender: TrafficSender

    package init(machine: MachineID, sender: TrafficSender) {
        self.machine = machine
        self.sender = sender
    }
}
