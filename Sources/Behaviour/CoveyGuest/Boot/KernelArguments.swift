internal import CoveySystem

/// What the kernel's command line says to the agent; of a word that stands there twice the last one counts.
struct KernelArguments: Hashable, Sendable {
    /// Those of this machine; to be asked for once `/proc` is mounted.
    static let own = KernelArguments((try? readText("/proc/cmdline")) ?? "")

    /// Whether the root disk may only be read: `covey.root=ro`.
    private(set) var isRootReadOnly = false
    /// Whether a reset is the one end that the VMM knows, and Ctrl-Alt-Del its power button: `covey.end=reset`.
    private(set) var endsByReset = false
    /// Whether this boot becomes a boot template: `covey.template=1`.
    private(set) var isTemplate = false
    /// Whether that template keeps its devices: `covey.template=keep`.
    private(set) var keepsDevices = false
    /// The serials of the disks from the first on, where the VMM gives them none of ours: `covey.disks=A,B`.
    var disks: [String] = []

    /// Reads a command line.
    init(_ line: String) {
        for part in line.utf8.split(separator: UInt8(ascii: " ")) {
            let halves = part.split(separator: UInt8(ascii: "="), maxSplits: 1).map { Substring($0).trimmed }
            guard halves.count == 2 else { continue }
            switch halves[0] {
            case "covey.root": isRootReadOnly = halves[1] == "ro"
            case "covey.end": endsByReset = halves[1] == "reset"
            case "covey.template":
                keepsDevices = halves[1] == "keep"
                isTemplate = keepsDevices || halves[1] == "1"
            case "covey.disks":
                disks = halves[1].utf8.split(separator: UInt8(ascii: ",")).map { Substring($0).trimmed }
            case _: break
            }
        }
    }

    /// The serial of a disk by the kernel's name, `vda` being the first; nil where it was not told.
    func serial(of disk: String) -> String? {
        let name = Array(disk.utf8)
        guard name.count == 3, name.starts(with: "vd".utf8), name[2] >= UInt8(ascii: "a") else { return nil }
        let index = Int(name[2] - UInt8(ascii: "a"))
        return disks.indices.contains(index) ? disks[index] : nil
    }
}
