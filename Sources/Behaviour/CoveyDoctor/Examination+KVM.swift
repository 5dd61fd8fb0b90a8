internal import CoveyModel

extension Examination {
    /// Host settings that affect VMs under KVM; empty without KVM. Source: Firecracker, docs/prod-host-setup.md.
    var kvm: [Finding] {
        guard host.facts("/dev/kvm") != nil else { return [] }
        return [creationDelay, timerThreads, diffSnapshots].compactMap(\.self)
    }

    /// On Linux 6.1, `KVM_CREATE_VM` moves a kernel thread into the VMM's cgroup, and waits for a slow global lock.
    private var creationDelay: Finding? {
        guard kernelSeries == [6, 1], let hugePages = kvmParameter("nx_huge_pages") else { return nil }
        let check = "kvm.creation"
        if hugePages == "never" { return Finding(check, .pass, "kvm.nx_huge_pages=never speeds up VM creation") }
        let mounts = (host.text("/proc/self/mountinfo") ?? "").split(separator: "\n")
        if mounts.contains(where: { $0.contains(" - cgroup") && $0.contains("favordynmods") }) {
            return Finding(check, .pass, "the cgroup option favordynmods speeds up VM creation")
        }
        let isImmune = host.text("/sys/devices/system/cpu/vulnerabilities/itlb_multihit")?.hasPrefix("Not affected")
        let remount = "mount -o remount,favordynmods /sys/fs/cgroup (cgroup v2; repeat it after each boot)"
        return Finding(
            check, .warning, "Linux 6.1 creates KVM VMs slowly with its default settings",
            remedy: isImmune == true ? "boot with kvm.nx_huge_pages=never" : remount)
    }

    private var timerThreads: Finding? {
        kvmParameter("min_timer_period_us").map { period in
            Finding(
                "kvm.pit", .pass,
                "kvm-pit threads run outside a VM's cgroup and CPU limit; kvm.min_timer_period_us is \(period)")
        }
    }

    private var diffSnapshots: Finding? {
        host.program("firecracker").map { _ in
            Finding(
                "kvm.diff-snapshots", .pass,
                "saving a Firecracker VM can use diff snapshots, which Firecracker calls a developer preview")
        }
    }

    private func kvmParameter(_ name: String) -> Substring? {
        host.text("/sys/module/kvm/parameters/\(name)")?.prefix { $0 != "\n" }
    }
}
