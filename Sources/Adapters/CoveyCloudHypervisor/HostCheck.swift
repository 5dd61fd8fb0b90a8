internal import CCovey
package import CoveyModel
internal import CoveySystem
internal import Glibc

/// What decides whether Cloud Hypervisor runs machines on this host: facts only, so that the decision is a function.
package struct HostCheck: Hashable, Sendable {
    /// What became of asking the program for its version.
    package enum Program: Hashable, Sendable {
        /// It is not installed.
        case missing
        /// It is there and does not answer; the reason.
        case broken(String)
        /// It answered: `52.0`.
        case version(String)
    }

    /// What became of trying `/dev/kvm`.
    package enum KVM: Hashable, Sendable {
        /// It makes machines, and everyone may open it, or the members of a group.
        case usable(group: UInt32?)
        /// It cannot be used: why, and what can be done.
        case unusable(String, remedy: String)
    }

    /// The oldest version that is accepted: it has `image_type` and `backing_files`, and 50.0 brought `nested`.
    static let oldest = [51, 0]
    /// Before it, `nested: false` has no effect on AMD. Source: Cloud Hypervisor, pull request 7783.
    private static let oldestOnAMD = [52, 0]
    /// The program's name.
    static let name = "cloud-hypervisor"

    /// What `uname -m` prints.
    package var machine: String
    /// What became of asking the program.
    package var program: Program
    /// What became of trying the device.
    package var kvm: KVM
    /// Whether the CPU's virtualization extension is SVM.
    package var isAMD: Bool

    /// Collects facts.
    package init(machine: String, program: Program, kvm: KVM, isAMD: Bool = false) {
        self.isAMD = isAMD
        self.machine = machine
        self.program = program
        self.kvm = kvm
    }

    /// What the facts mean.
    package var driverFacts: DriverFacts {
        let version: String? = if case .version(let version) = program { version } else { nil }
        let reason = obstacle.map { "\($0.reason); \($0.remedy)" }
        return DriverFacts(
            driver: .cloudHypervisor, available: reason == nil, reason: reason, version: version,
            accelerators: reason == nil ? [.kvm] : [], live: reason == nil ? [.disk] : [])
    }

    /// The accelerator for a machine. Errors: ``ErrorCode/unsupported``, with the driver that can.
    package func accelerator(_ wanted: Accelerator) throws(CoveyError) -> Accelerator {
        if wanted == .tcg {
            throw CoveyError(
                .unsupported, "cloud-hypervisor does not support emulation",
                remedy: "use --driver qemu, or omit --accel")
        }
        if let obstacle {
            throw CoveyError(
                .unsupported, "cloud-hypervisor cannot run VMs here: \(obstacle.reason)",
                remedy: "\(obstacle.remedy), or use --driver qemu")
        }
        return .kvm
    }

    /// The group that a process needs to open the device; nil where everyone may.
    var group: UInt32? { if case .usable(let group) = kvm { group } else { nil } }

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
        let oldest = isAMD ? Self.oldestOnAMD : Self.oldest
        let install = "install \(oldest.map(String.init).joined(separator: ".")) or later in PATH"
        switch program {
        case .missing: return Obstacle(reason: "\(Self.name) is not installed", remedy: install)
        case .broken(let text): return Obstacle(reason: "\(Self.name) does not respond: \(text)", remedy: install)
        case .version(let version):
            if Self.isOld(version) { return Obstacle(reason: "\(Self.name) \(version) is too old", remedy: install) }
            if Self.isOld(version, than: oldest) {
                return Obstacle(
                    reason: "\(Self.name) \(version) cannot turn off nested virtualization on AMD", remedy: install)
            }
        }
        if case .unusable(let reason, let remedy) = kvm { return Obstacle(reason: reason, remedy: remedy) }
        return nil
    }

    /// Whether a version is older than what is accepted.
    static func isOld(_ version: String, than oldest: [Int] = oldest) -> Bool {
        version.split(separator: ".").map { Int($0) ?? 0 }.lexicographicallyPrecedes(oldest)
    }
}

extension HostCheck {
    /// Looks at this host as the caller. `binary` nil searches `PATH`. Blocks for some tenths of a second.
    package static func read(binary: String? = nil) -> HostCheck {
        let isAMD = flags((try? readText("/proc/cpuinfo")) ?? "").contains("svm")
        return HostCheck(machine: hostMachine, program: ask(find(binary)), kvm: probe(), isAMD: isAMD)
    }

    /// A path that can be run: the given one, or the first in `PATH`; nil where there is none.
    static func find(_ given: String?) -> String? { findProgram(name, given: given) }

    /// Asks a program for its version: `cloud-hypervisor v52.0`, with the commit behind it in builds of one's own.
    static func ask(_ path: String?) -> Program {
        guard let path else { return .missing }
        do {
            let output = try ProgramOutput(of: [path, "--version"])
            guard output.isSuccess, let version = version(output.text) else {
                return .broken("it does not report its version")
            }
            return .version(version)
        } catch { return .broken(error.reason) }
    }

    /// The version in what the program prints; nil where there is none.
    static func version(_ text: String) -> String? {
        let words = text.split(whereSeparator: \.isWhitespace)
        guard words.first == Substring(name), words.count > 1 else { return nil }
        let version = (words[1].first == "v" ? words[1].dropFirst() : words[1]).prefix { $0.isNumber || $0 == "." }
        return version.contains(".") && version.first != "." ? String(version) : nil
    }

    /// Tries the device. The CPU's flag comes first: without it a device that opens means nothing.
    static func probe(_ path: String = "/dev/kvm", cpuinfo: String = "/proc/cpuinfo") -> KVM {
        let firmware = "enable virtualisation in the firmware, or nested virtualisation if this host is a VM"
        var hasFlag = false
        do throws(SystemError) { hasFlag = flags(try readText(cpuinfo)).contains { $0 == "vmx" || $0 == "svm" } } catch
        {}
        do throws(SystemError) {
            let device = try openFile(path, .readWrite)
            guard hasFlag else {
                return .unusable("\(path) exists, but the CPU has neither vmx nor svm", remedy: firmware)
            }
            let facts = try FileFacts(descriptor: device.raw)
            _ = FileDescriptor(owning: try check("KVM_CREATE_VM", path) { covey_kvm_create_vm(device.raw) })
            if facts.mode & 0o006 == 0o006 { return .usable(group: nil) }
            if facts.mode & 0o060 == 0o060, facts.group != 0 { return .usable(group: facts.group) }
            return .unusable(
                "only root can open \(path), and VMs do not run as root",
                remedy: "chgrp kvm \(path) && chmod 0660 \(path)")
        } catch {
            switch error.errno {
            case ENOENT, ENODEV, ENXIO:
                return hasFlag
                    ? .unusable("\(path) does not exist", remedy: "modprobe kvm_intel or modprobe kvm_amd")
                    : .unusable("\(path) does not exist and the CPU has neither vmx nor svm", remedy: firmware)
            case EACCES, EPERM:
                return .unusable("the daemon has no permission to open \(path)", remedy: "run the daemon as root")
            case _:
                return .unusable("\(path) cannot create a VM: \(error.reason)", remedy: "check dmesg for kvm errors")
            }
        }
    }

    private static func flags(_ cpuinfo: String) -> [Substring] {
        guard let line = cpuinfo.split(separator: "\n").first(where: { $0.hasPrefix("flags") }) else { return [] }
        return line.split { $0 == " " || $0 == "\t" || $0 == ":" }
    }
}
