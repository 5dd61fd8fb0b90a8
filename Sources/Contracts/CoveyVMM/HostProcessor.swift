internal import CoveySystem

/// What a guest under KVM must not see of the host's processor.
package struct HostProcessor: Hashable, Sendable {
    /// This host's. The first use blocks briefly, and the daemon makes it while it starts.
    package static let current: HostProcessor = HostProcessor(cpuinfo: (try? readText("/proc/cpuinfo")) ?? "")

    /// Firmware can turn ERMS off alone. With FSRM but without ERMS, the memmove of Linux 6.1 overwrites the kernel.
    package let hidesFSRM: Bool
    /// 48 if the host has more physical address bits, and otherwise nil.
    ///
    /// QEMU's microvm puts its PCI window at the top of the address space, but four-level EPT or NPT maps only 48 bits.
    package let addressBitsLimit: Int?

    /// Reads the text of `/proc/cpuinfo`.
    package init(cpuinfo: String) {
        let lines: [Substring] = cpuinfo.split(separator: "\n")
        func words(_ name: String) -> [Substring] {
            let line: Substring = lines.first { $0.hasPrefix(name) } ?? ""
            return line.drop { $0 != ":" }.dropFirst().split(separator: " ")
        }
        let flags: [Substring] = words("flags")
        let bits: Int = words("address sizes").first.flatMap { Int($0) } ?? 0
        hidesFSRM = flags.contains("fsrm") && !flags.contains("erms")
        addressBitsLimit = bits > 48 ? 48 : nil
    }
}
