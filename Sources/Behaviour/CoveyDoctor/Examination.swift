package import CoveyModel
internal import CoveySystem

/// Looks at what a daemon needs of its host, without a daemon: files of `/proc` and `/sys`, programs, permissions and
/// room. It changes nothing and blocks for milliseconds.
package struct Examination: Sendable {
    /// The host.
    let host: HostView
    /// The root.
    let root: ExaminedRoot

    /// An examination of a host for a root.
    package init(_ host: HostView, _ root: ExaminedRoot) {
        self.host = host
        self.root = root
    }

    /// What was found, one finding a requirement.
    package func findings() -> [Finding] {
        [
            architecture, kernel, memory, swap, controlGroups, descriptors, user,
        ] + distribution + kvm + tools + programs + network + permissions + places
    }

    /// What a start needs of its host and would miss late: room for a disk, files that can be read, taps.
    ///
    /// - Parameters:
    ///   - folder: Where the machine's disk goes.
    ///   - files: What its VMM is given.
    ///   - hasInterfaces: Whether it is on a network.
    package static func beforeStart(
        _ host: HostView, folder: String, files: [String], hasInterfaces: Bool
    ) throws(CoveyError) {
        if let error = room(host, "machines", folder)?.error(.exhausted) { throw error }
        for file in files where !host.isReadable(file) {
            throw CoveyError(
                .notFound, "the VM's boot file \(file) cannot be read",
                remedy: "remove it with covey image rm or covey kernel rm, and import it again")
        }
        if hasInterfaces, let error = tap(host).error(.unsupported) { throw error }
    }

    // MARK: host

    /// The oldest kernel that has what guard and daemon ask for: close_range(2), pidfd_open(2) and openat2(2).
    static let oldestKernel = [5, 10]

    private var architecture: Finding {
        host.machine == "x86_64"
            ? Finding("host.architecture", .pass, "x86_64")
            : Finding(
                "host.architecture", .failure, "this host is \(host.machine)", remedy: "use an x86_64 host")
    }

    /// The first two numbers of the host kernel's release.
    var kernelSeries: [Int] { host.release.split { $0 == "." || $0 == "-" }.prefix(2).map { Int($0) ?? 0 } }

    private var kernel: Finding {
        guard kernelSeries.lexicographicallyPrecedes(Self.oldestKernel) else {
            return Finding("host.kernel", .pass, "Linux \(host.release)")
        }
        return Finding(
            "host.kernel", .failure, "Linux \(host.release) is too old",
            remedy: "boot \(Self.oldestKernel.map(String.init).joined(separator: ".")) or later")
    }

    private var memory: Finding {
        guard let free = kilobytes("MemAvailable"), let total = kilobytes("MemTotal") else {
            return Finding(
                "host.memory", .warning, "/proc/meminfo does not report the available memory", remedy: "mount proc")
        }
        let text = "\(ByteCount(free).rounded) of \(ByteCount(total).rounded) memory available"
        guard free < 512 << 20 else { return Finding("host.memory", .pass, "\(text); \(hugePages)") }
        return Finding(
            "host.memory", .warning, text, remedy: "free up memory: a VM uses 256 MiB by default")
    }

    /// Guest memory is a memfd, so it follows the setting for shared memory, not the one for anonymous memory.
    private var hugePages: String {
        let path = "/sys/kernel/mm/transparent_hugepage/shmem_enabled"
        let setting = host.text(path)?.drop { $0 != "[" }.dropFirst().prefix { $0 != "]" } ?? "never"
        return "huge pages for guests: \(setting)"
    }

    private func kilobytes(_ name: String) -> Int64? {
        for line in (host.text("/proc/meminfo") ?? "").split(separator: "\n") where line.hasPrefix("\(name):") {
            return line.split(separator: " ").dropFirst().first.flatMap { Int64($0) }.map { $0 << 10 }
        }
        return nil
    }

    private var controlGroups: Finding {
        let wanted: Set<Substring> = ["cpu", "memory", "pids"]
        let unified = Set((host.text("/sys/fs/cgroup/cgroup.controllers") ?? "").split { $0 == " " || $0 == "\n" })
        if wanted.isSubset(of: unified) {
            return Finding("host.cgroups", .pass, "cgroup v2 with cpu, memory and pids")
        }
        let first = wanted.filter { host.facts("/sys/fs/cgroup/\($0)") != nil }
        if first.count == wanted.count {
            return Finding("host.cgroups", .pass, "cgroup v1 with cpu, memory and pids")
        }
        let missing = wanted.subtracting(unified).subtracting(first).sorted().joined(separator: ", ")
        return Finding(
            "host.cgroups", .warning, "no cgroup controllers for \(missing): these limits cannot be set",
            remedy: "boot with systemd, or mount cgroup2 at /sys/fs/cgroup")
    }

    private var descriptors: Finding {
        host.descriptors >= 8192
            ? Finding("host.descriptors", .pass, "the open file limit is \(host.descriptors)")
            : Finding(
                "host.descriptors", .warning, "the open file limit is only \(host.descriptors)",
                remedy: "each VM needs about 20: raise the hard limit (ulimit -Hn, LimitNOFILE)")
    }

    private var user: Finding {
        host.user == 0
            ? Finding("host.user", .pass, "running as root")
            : Finding(
                "host.user", .warning, "running as user \(host.user): checks that need root were skipped",
                remedy: "sudo covey doctor")
    }
}
