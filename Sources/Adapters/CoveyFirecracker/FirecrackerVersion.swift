/// A version of Firecracker, as numbers.
struct FirecrackerVersion: Hashable, Sendable, Comparable, CustomStringConvertible {
    /// The oldest that is accepted: it has PVH boot and `network_overrides`.
    static let oldest = FirecrackerVersion(numbers: [1, 12, 0])

    /// How to get it.
    static let installation =
        "download the latest release from https://github.com/firecracker-microvm/firecracker/releases, install "
        + "its firecracker-VERSION-x86_64 as /usr/local/bin/firecracker, and restart the daemon"

    /// Major, minor, patch.
    var numbers: [Int]

    /// What `firecracker --version` prints, or its API says: `Firecracker v1.16.2`, `1.17.0-dev`. Nil without a version.
    init?(_ text: some StringProtocol) {
        for word in text.split(whereSeparator: \.isWhitespace) {
            let digits = (word.hasPrefix("v") ? word.dropFirst() : word[...]).prefix { $0.isNumber || $0 == "." }
            let numbers = digits.split(separator: ".").compactMap { Int($0) }
            guard numbers.count == 3 else { continue }
            self.numbers = numbers
            return
        }
        return nil
    }

    private init(numbers: [Int]) { self.numbers = numbers }

    /// Why this version cannot run VMs; nil if it can.
    var defect: String? {
        if self < .oldest { return "is too old" }
        return numbers == [1, 16, 0] ? "cannot open the files that it is passed; 1.16.1 can" : nil
    }

    /// Whether the balloon has `free_page_reporting`.
    var reportsFreePages: Bool { self >= FirecrackerVersion(numbers: [1, 14, 0]) }

    /// Whether an interface has `mtu`. The guest agent sets the MTU in any case.
    var advertisesMTU: Bool { self >= FirecrackerVersion(numbers: [1, 16, 0]) }

    /// False where a diff corrupts the memory of a large guest. Source: Firecracker, pull request 5705.
    var writesDiffs: Bool { numbers != [1, 14, 0] && numbers != [1, 14, 1] }

    /// The field of a load that turns on the log of changed pages.
    var dirtyLogField: String {
        self >= FirecrackerVersion(numbers: [1, 13, 0]) ? "track_dirty_pages" : "enable_diff_snapshots"
    }

    /// False where vsock hangs after a resume. Source: Firecracker, pull request 6100.
    var canPause: Bool { numbers != [1, 16, 1] }

    /// How guests may be restored wrongly on a host kernel, given as `uname -r`. Forks and boot templates are restores
    /// too. Source: Firecracker, pull requests 5972 and 6200, and the changelog of 1.19.0.
    func restoreFaults(onKernel release: String) -> [String] {
        var faults: [String] = []
        let series = release.split { !$0.isNumber }.prefix(2).compactMap { Int($0) }
        if self < FirecrackerVersion(numbers: [1, 16, 1]), !series.lexicographicallyPrecedes([6, 18]) {
            faults.append("on Linux 6.18 or later and a CPU with CET, a restored guest can crash")
        }
        if self < FirecrackerVersion(numbers: [1, 19, 0]) {
            faults.append("the clock of a restored guest with several CPUs can run backwards")
            faults.append("a restored guest can lose a device access or AMX state, which 1.19.0 fixes")
        }
        return faults
    }

    static func < (left: Self, right: Self) -> Bool { left.numbers.lexicographicallyPrecedes(right.numbers) }

    var description: String { numbers.map(String.init).joined(separator: ".") }
}
