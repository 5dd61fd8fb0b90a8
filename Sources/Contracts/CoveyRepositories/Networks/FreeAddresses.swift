internal import CoveyModel
internal import Synchronization

/// Addresses that were free when this process last read all addresses of a nearly full network. They are hints: another
/// node may have taken them since.
final class FreeAddresses: Sendable {
    static let limitPerNetwork: Int = 256
    private static let networkLimit: Int = 64

    private let hints: Mutex<[NetworkID: [IPv4Address]]> = Mutex([:])

    func remember(_ addresses: [IPv4Address], of network: NetworkID) {
        hints.withLock { hints in
            if hints.count >= Self.networkLimit { hints.removeAll() }
            hints[network] = addresses.isEmpty ? nil : addresses
        }
    }

    /// Each address is returned once, so that concurrent creates do not conflict.
    func next(of network: NetworkID) -> IPv4Address? { hints.withLock { $0[network]?.popLast() } }
}
