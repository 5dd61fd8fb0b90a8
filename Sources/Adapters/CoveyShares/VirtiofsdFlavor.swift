internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM

/// The two implementations of virtiofsd, which take different options.
enum VirtiofsdFlavor: Sendable {
    /// The C daemon that was part of QEMU up to 7.2.
    case qemu
    /// The standalone Rust daemon.
    case rust

    /// Tells `virtiofsd version 7.2.22` from `virtiofsd 1.13.2`; the path does not, as one may link to the other.
    init(versionOutput: String) {
        self = versionOutput.split(separator: "\n").contains { $0.hasPrefix("virtiofsd version ") } ? .qemu : .rust
    }

    /// More options, with which a guest never sees a file's old length. The Rust daemon has none that keeps shared mappings.
    var uncached: [String] { self == .qemu ? ["-o", "timeout=0"] : [] }

    /// With the cache policy `auto`, attributes expire after a second and content is revalidated on open, so host and
    /// guest see each other's changes. Locks stay within the VM.
    var options: [String] {
        switch self {
        case .qemu:
            [
                "-f", "-o", "source=\(ServedFolder.seenAt)", "-o", "sandbox=namespace", "-o", "cache=auto", "-o",
                "log_level=warn", "--rlimit-nofile=0",
            ]
        case .rust:
            [
                "--shared-dir=\(ServedFolder.seenAt)", "--sandbox=namespace", "--cache=auto", "--log-level=warn",
                // File handles need a capability in the initial user namespace.
                "--inode-file-handles=never", "--rlimit-nofile=0",
            ]
        }
    }
}
