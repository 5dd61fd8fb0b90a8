/// How QEMU serves a VM's disks and interfaces. Saved memory needs the values that its VM booted with.
package struct DeviceTuning: Hashable, Codable, Sendable {
    /// Whether the host's kernel moves packets, instead of the VMM. It needs KVM and `/dev/vhost-net`.
    package var vhostNet = false
    /// Whether disks have a thread of their own. It needs KVM.
    package var ioThread = false
    /// Whether each disk and interface has a queue for each vCPU.
    package var multiQueue = false
    /// The most physical address bits of a guest under KVM, which place its PCI window; nil means the host's.
    package var addressBits: Int?

    /// All off.
    package init() {}
}

extension LaunchPlan {
    /// Whether its taps are multi-queue ones.
    package var isMultiQueue: Bool { tuning.multiQueue && cpus > 1 }
}
