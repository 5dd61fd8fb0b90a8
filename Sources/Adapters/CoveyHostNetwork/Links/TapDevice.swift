internal import CCovey
internal import CoveySystem
internal import Glibc

/// Taps of the host. Source: Linux, `Documentation/networking/tuntap.rst`. All calls block.
enum TapDevice {
    /// Who may open a tap that belongs to nobody.
    static let root: UInt32 = 0
    private static let releaseLimit = Duration.seconds(5)

    /// Makes a tap that stays, runs `prepare` on it first, and leaves nothing where that fails or we are killed in it.
    ///
    /// Errors: `EBUSY` where the name is taken, `ENOENT` and `ENODEV` where the kernel has no tun.
    static func make(_ name: String, owner: UInt32, isMultiQueue: Bool = false, prepare: () throws -> Void) throws {
        let tun = try openFile("/dev/net/tun", .readWrite)
        try check("ioctl TUNSETIFF", name) { covey_attach_tap(tun.raw, name, 1, isMultiQueue ? 1 : 0) }
        try configure(tun, name) { tap in
            try check("ioctl TUNSETOWNER", name) { covey_set_tap_owner(tap, owner) }
            try prepare()
            try check("ioctl TUNSETPERSIST", name) { covey_set_tap_persistence(tap, 1) }
        }
    }

    /// Makes a tap that ends with its descriptor. Errors: as ``make(_:owner:isMultiQueue:prepare:)``.
    static func makeTemporary(_ name: String) throws(SystemError) -> FileDescriptor {
        let tun = try openFile("/dev/net/tun", .readWrite)
        try check("ioctl TUNSETIFF", name) { covey_attach_tap(tun.raw, name, 1, 0) }
        return tun
    }

    /// Opens a tap as a VMM does, with virtio headers. Errors: `EBUSY` where a VMM holds it.
    static func open(_ name: String, isMultiQueue: Bool = false) throws(SystemError) -> FileDescriptor {
        let tun = try openFile("/dev/net/tun", .readWrite)
        try check("ioctl TUNSETIFF", name) { covey_attach_tap(tun.raw, name, 0, isMultiQueue ? 1 : 0) }
        return tun
    }

    /// Changes who may open a tap. Errors: `EBUSY` where a VMM holds it.
    static func setOwner(_ name: String, _ owner: UInt32, isMultiQueue: Bool = false) throws {
        try configure(open(name, isMultiQueue: isMultiQueue), name) { tap in
            try check("ioctl TUNSETOWNER", name) { covey_set_tap_owner(tap, owner) }
        }
    }

    /// Runs `body`, closes the tap, and waits until the kernel has released it.
    ///
    /// A process that another thread starts meanwhile has a copy of the descriptor until its `execve`. For that long,
    /// nobody else can open the tap, and one that is not persistent still exists.
    private static func configure(_ tap: consuming FileDescriptor, _ name: String, _ body: (Int32) throws -> Void)
        throws
    {
        var netlink = try NetlinkSocket()
        let descriptor = tap.release()
        defer {
            close(descriptor)
            let deadline = ContinuousClock.now + releaseLimit
            // This thread is of the network's blocking pool. The query fails for a tap that is gone, which ends the wait.
            // After another failure or the deadline, the next user of the tap reports that it is busy.
            while (try? netlink.link(named: name))?.hasCarrier == true, ContinuousClock.now < deadline { usleep(1000) }
        }
        try body(descriptor)
    }
}
