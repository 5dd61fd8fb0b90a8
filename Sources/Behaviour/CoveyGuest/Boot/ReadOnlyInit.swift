internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Keeps an image's own init from mounting a read-only root writable, which is a usual step of a boot.
enum ReadOnlyInit {
    /// Errors: ``ErrorCode/unsupported`` for an init other than systemd, whose steps are unknown.
    static func check(_ configuration: GuestConfiguration) throws(CoveyError) {
        guard configuration.runtime?.readOnlyRoot == true, case .imageInit(let path) = configuration.purpose,
            !InitNotification.speaks(path)
        else { return }
        throw CoveyError(
            .unsupported, "the image's init \(path) may mount the read-only root writable",
            remedy: "specify a command to run instead, or omit --read-only")
    }

    /// Masks the unit that applies the options of `/etc/fstab`. Source: systemd-remount-fs.service(8).
    static func prepare(units: String = "/run/systemd/system") throws(SystemError) {
        let unit: String = "\(units)/systemd-remount-fs.service"
        try makeFolder(units, mode: 0o755)
        try removeFile(unit)
        if symlink("/dev/null", unit) != 0 { throw SystemError("symlink", unit) }
    }
}
