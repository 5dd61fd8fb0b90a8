internal import CCovey
internal import CoveyModel
internal import CoveySystem

/// The devices and CPUs of a saved guest, in Firecracker's format.
struct DeviceState: Hashable, Sendable {
    /// Firecracker's own takes some tens of KiB.
    static let largest = 64 << 20

    private(set) var bytes: [UInt8]

    init(_ bytes: [UInt8]) { self.bytes = bytes }

    /// Reads a file that the VMM may have replaced by anything. Blocks.
    init(file path: String) throws {
        let file = try openFile(path, [.readOnly, .noFollow, .nonBlocking])
        let facts = try FileFacts(descriptor: file.raw)
        guard facts.kind == .file, (1...Self.largest).contains(Int(facts.size)) else {
            throw CoveyError(.corrupt, "\(path) is not the device state of a Firecracker VM")
        }
        bytes = try readBytes(file.raw, at: 0, count: Int(facts.size), path)
    }

    /// Keeps the guest's monotonic clock from advancing by the time until a restore.
    ///
    /// Before 1.14.4 and 1.15.1, Firecracker gives KVM the `struct kvm_clock_data` that it saved, with `KVM_CLOCK_REALTIME`.
    /// The struct is found by its `realtime`, which lies within the save. Unless there is exactly one, and the state ends
    /// with the expected CRC, nothing changes. Source: Linux, Documentation/virt/kvm/api.rst (`KVM_SET_CLOCK`).
    mutating func stopClock(savedBetween start: Timestamp, and end: Timestamp) {
        let realtimeFlag: UInt8 = 4
        let body = bytes.count - 8
        guard body > 40, covey_crc64(bytes, body) == word(at: body) else { return }
        // From the flags on: flags and padding, realtime, host_tsc, and 16 bytes of padding.
        let found = (0...body - 40).filter { flags in
            guard bytes[flags] & realtimeFlag != 0, word(at: flags) < 16 else { return false }
            let milliseconds = Int64(word(at: flags + 8) / 1_000_000)
            return milliseconds >= start.milliseconds && milliseconds <= end.milliseconds
                && word(at: flags + 24) == 0 && word(at: flags + 32) == 0
        }
        guard found.count == 1 else { return }
        bytes[found[0]] &= ~realtimeFlag
        let crc = withUnsafeBytes(of: covey_crc64(bytes, body).littleEndian) { Array($0) }
        bytes.replaceSubrange(body..., with: crc)
    }

    private func word(at offset: Int) -> UInt64 {
        bytes.withUnsafeBytes { UInt64(littleEndian: $0.loadUnaligned(fromByteOffset: offset, as: UInt64.self)) }
    }
}
