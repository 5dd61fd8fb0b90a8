/// A host's processor, as far as a guest under KVM depends on it.
struct Processor: Sendable {
    /// The flags of `/proc/cpuinfo` that name instructions or registers, by prefix. The others describe the host's
    /// kernel, such as its mitigations, and change with its updates. Source: Linux, `asm/cpufeatures.h`.
    private static let instructionSets = [
        "3dnow", "abm", "adx", "aes", "amx", "avx", "bmi", "cldemote", "clflush", "clwb", "clzero", "cmov", "cx",
        "f16c",
        "fma", "fpu", "fsgsbase", "fxsr", "gfni", "hle", "invpcid", "la57", "lahf_lm", "lm", "mmx", "movbe", "movdir",
        "mpx", "nx", "pcid", "pclmulqdq", "pdpe1gb", "pku", "pni", "popcnt", "rdpid", "rdrand", "rdseed", "rdtscp",
        "rtm", "serialize", "sha_ni", "smap", "smep", "sse", "ssse3", "syscall", "tbm", "tsxldtrk", "umip", "vaes",
        "vpclmulqdq", "waitpkg", "xgetbv1", "xop", "xsave",
    ]
    /// The kernel's own flags that have one of those prefixes.
    private static let software: Set<Substring> = ["invpcid_single", "rtm_always_abort"]

    private let model: String
    private let features: Set<Substring>

    /// Reads ``RunRecord/processor``: the model name, followed by the flags, of which `fpu` is the first.
    init(_ text: String) {
        let words = text.split(separator: " ")
        let start = words.firstIndex(of: "fpu") ?? words.endIndex
        model = words[..<start].joined(separator: " ")
        features = Set(words[start...].filter { Self.instructionSets.contains(where: $0.hasPrefix) })
            .subtracting(Self.software)
    }

    /// Why this processor cannot continue a guest that ran on another; nil if it can.
    func obstacle(toGuestOf other: Processor) -> String? {
        guard model == other.model else { return "the memory was saved on \(other.model), but this host has \(model)" }
        let missing = other.features.subtracting(features).sorted().joined(separator: ", ")
        return missing.isEmpty ? nil : "the guest may use CPU features that this host lacks: \(missing)"
    }
}
