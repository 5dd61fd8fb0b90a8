internal import CoveyModel
internal import Logging

/// A restore under KVM on another host kernel than the one that saved the memory. VMMs do not guarantee that it works,
/// but refusing it would prevent host updates. Source: Firecracker, docs/snapshotting/versioning.md.
struct HostKernelChange: Sendable {
    private let saved: String
    private let current: String

    /// Nil for a boot, for an emulated guest, and if the kernels are the same or one is unknown.
    init?(restoring record: RunRecord?, on current: String?) {
        guard let record, record.accelerator == .kvm, let saved = record.hostKernel, let current, saved != current
        else { return nil }
        // The record of an imported snapshot is untrusted.
        self.saved = String(decoding: saved.utf8.filter { (0x20...0x7E).contains($0) }.prefix(64), as: UTF8.self)
        self.current = current
    }

    /// The warning in the VM's status.
    func condition(since now: Timestamp) -> Condition {
        Condition(
            type: .hostKernelChanged, state: .yes, reason: "Restored",
            message: "the memory was saved on host kernel \(saved) and restored on \(current); "
                + "restart the VM if it misbehaves", since: now)
    }

    /// Writes the warning to the daemon's log.
    func log(to logger: Logger) {
        logger.warning(
            "restoring memory that was saved on another host kernel",
            metadata: ["saved": "\(saved)", "current": "\(current)"])
    }
}

extension ConditionType {
    /// True if the VM's last restore or live migration was a ``HostKernelChange``.
    static let hostKernelChanged: Self = "HostKernelChanged"
}
