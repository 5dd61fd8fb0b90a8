package import CoveyModel

/// What decides whether Firecracker runs machines on a host: facts only, so that the decision is a function.
package struct FirecrackerFacts: Hashable, Sendable {
    /// What became of opening `/dev/kvm` and of making a machine with it.
    package enum KVM: Hashable, Sendable {
        /// There is no such file.
        case absent
        /// We may not open it.
        case forbidden
        /// It opens, or fails in an unusual way, but makes no machine; the reason.
        case failing(String)
        /// It makes a machine, and root alone may open it.
        case rootOnly
        /// It makes a machine for the members of a group; nil is everyone.
        case usable(group: UInt32?)
    }

    /// What became of asking the program.
    package enum Program: Hashable, Sendable {
        /// It is not installed.
        case missing
        /// It is there and does not say its version; the reason.
        case broken(String)
        /// Its version: `1.16.2`.
        case answers(version: String)
    }

    /// What `uname -m` prints.
    package var machine: String
    /// Whether the CPU flags show `vmx` (Intel) or `svm` (AMD): without one a guest would not boot.
    package var hasVirtualisationFlag: Bool
    /// The device.
    package var kvm: KVM
    /// The program.
    package var program: Program
    /// What `uname -r` prints; empty if it is not known.
    package var kernelRelease = ""

    /// Collects facts.
    package init(machine: String, hasVirtualisationFlag: Bool, kvm: KVM, program: Program) {
        self.machine = machine
        self.hasVirtualisationFlag = hasVirtualisationFlag
        self.kvm = kvm
        self.program = program
    }

    /// What the facts mean.
    package var driverFacts: DriverFacts {
        let version: String? = if case .answers(let version) = program { version } else { nil }
        guard let obstacle else {
            return DriverFacts(
                driver: .firecracker, available: true, reason: caveat(version), version: version, accelerators: [.kvm],
                live: [.disk, .diskLimit])
        }
        return DriverFacts(
            driver: .firecracker, available: false, reason: "\(obstacle.reason); \(obstacle.remedy)", version: version)
    }

    /// The accelerator for a machine, which is KVM. Errors: ``ErrorCode/unsupported`` with the reason.
    package func accelerator(wanted: Accelerator) throws(CoveyError) -> Accelerator {
        switch wanted {
        case .tcg:
            throw CoveyError(
                .unsupported, "Firecracker does not support emulation",
                remedy: "use --accel kvm or auto, or --driver qemu")
        case .kvm, .auto: break
        }
        guard let obstacle else { return .kvm }
        throw CoveyError(
            .unsupported, "Firecracker cannot run VMs here: \(obstacle.reason)",
            remedy: "\(obstacle.remedy); or use --driver qemu")
    }

    private func caveat(_ version: String?) -> String? {
        let faults = version.flatMap { FirecrackerVersion($0) }?.restoreFaults(onKernel: kernelRelease) ?? []
        guard !faults.isEmpty else { return nil }
        return "with this release, \(faults.joined(separator: ", and ")); \(FirecrackerVersion.installation)"
    }

    private struct Obstacle {
        var reason: String
        var remedy: String
    }

    private var obstacle: Obstacle? {
        guard machine == Architecture.amd64.rawValue else {
            return Obstacle(
                reason: "this host is \(machine); VMs require \(Architecture.amd64.rawValue)",
                remedy: "use an \(Architecture.amd64.rawValue) host")
        }
        let install = FirecrackerVersion.installation
        switch program {
        case .missing: return Obstacle(reason: "firecracker is not installed", remedy: install)
        case .broken(let why): return Obstacle(reason: "firecracker does not respond: \(why)", remedy: install)
        case .answers(let text):
            if let defect = FirecrackerVersion(text).map(\.defect) ?? "is not a version" {
                return Obstacle(reason: "firecracker \(text) \(defect)", remedy: install)
            }
        }
        return device
    }

    private var device: Obstacle? {
        let firmware = "enable virtualisation in the firmware, or nested virtualisation if this host is a VM"
        switch kvm {
        case .absent:
            return Obstacle(
                reason: "/dev/kvm does not exist",
                remedy: hasVirtualisationFlag
                    ? "load the module: modprobe kvm_intel or modprobe kvm_amd" : firmware)
        case .forbidden:
            return Obstacle(
                reason: "the daemon has no permission to open /dev/kvm",
                remedy: "run the daemon as root; in a container, also allow the device")
        case .failing(let why):
            return Obstacle(reason: "/dev/kvm cannot create a VM: \(why)", remedy: "check dmesg for kvm errors")
        case .rootOnly:
            return Obstacle(
                reason: "only root can open /dev/kvm, and VMs do not run as root",
                remedy: "grant a group access: chgrp kvm /dev/kvm && chmod 0660 /dev/kvm")
        case .usable where !hasVirtualisationFlag:
            return Obstacle(reason: "the CPU has neither vmx nor svm, so a guest would not boot", remedy: firmware)
        case .usable: return nil
        }
    }
}
