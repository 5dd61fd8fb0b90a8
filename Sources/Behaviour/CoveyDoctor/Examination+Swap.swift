internal import CoveyModel

extension Examination {
    /// Whether guest memory can be swapped to a disk in plain text. Source: proc_swaps(5).
    var swap: Finding {
        let check = "host.swap"
        let areas = (host.text("/proc/swaps") ?? "").split(separator: "\n").dropFirst().map { line in
            line.prefix { !$0.isWhitespace }
        }
        let exposed = areas.filter { !isProtected($0) }
        guard !exposed.isEmpty else {
            return Finding(check, .pass, areas.isEmpty ? "swap is off" : "swap is encrypted or in memory")
        }
        return Finding(
            check, .warning,
            "guest memory, with its secrets, can be swapped to \(exposed.joined(separator: ", ")) and remain there",
            remedy: "unless that disk is encrypted: swapoff -a, and remove the swap from /etc/fstab")
    }

    /// Recognises zram and dm-crypt devices, but not a file or logical volume on top of one.
    private func isProtected(_ area: Substring) -> Bool {
        if area.hasPrefix("/dev/zram") { return true }
        guard area.hasPrefix("/dev/dm-") else { return false }
        return host.text("/sys/block/\(area.dropFirst("/dev/".count))/dm/uuid")?.hasPrefix("CRYPT-") == true
    }
}
