package import CoveyModel

/// A driver whose VMMs take disks while they run; it says how many.
package protocol PluggingVMMDriver: VMMDriver {
    /// So many places a VMM can have, where its guest's kernel can use them.
    var mostSlots: Int { get }
}

/// A VMM that takes and gives back disks while its machine runs, in the places of ``LaunchPlan/slots``.
package protocol PluggingVMM: DiskChangingVMM {
    /// Plugs a disk into a place that is free; the guest hears of it. One that is in the place already changes nothing,
    /// and what an attempt that was broken off left there is taken away first.
    ///
    /// - Parameters:
    ///   - disk: Its file is opened here.
    ///   - slot: From 0.
    ///   - limit: What it reads and writes in a second; nil is without bound.
    /// - Throws: ``ErrorCode/notFound`` where its file is missing; ``ErrorCode/failure`` with the VMM's reason. Nothing of
    ///   it is left then.
    func plug(_ disk: DiskPlan, into slot: Int, limit: TrafficLimit?) async throws

    /// Takes out what a place holds, once the guest has let go of it, and closes its file; nothing there is no error.
    /// Errors: ``ErrorCode/deadline`` where the guest does not let go; the disk is in its place still.
    func unplug(slot: Int) async throws

    /// Bounds what the disk in a place reads and writes in a second; nil takes the bound away.
    /// Errors: ``ErrorCode/failure`` with the VMM's reason.
    func limit(slot: Int, to limit: TrafficLimit?) async throws
}
