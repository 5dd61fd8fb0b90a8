/// The checksum of Java's JKS files. The agent is a static program without a crypto library. Source: RFC 3174.
enum SHA1 {
    static func digest(_ bytes: [UInt8]) -> [UInt8] {
        var padded = bytes + [0x80]
        padded += [UInt8](repeating: 0, count: (120 - padded.count % 64) % 64)
        padded += withUnsafeBytes(of: UInt64(bytes.count * 8).bigEndian) { Array($0) }
        var state: [UInt32] = [0x6745_2301, 0xEFCD_AB89, 0x98BA_DCFE, 0x1032_5476, 0xC3D2_E1F0]
        var words = [UInt32](repeating: 0, count: 80)
        for block in stride(from: 0, to: padded.count, by: 64) {
            padded.withUnsafeBytes { buffer in
                for index in 0..<16 {
                    words[index] = buffer.loadUnaligned(fromByteOffset: block + 4 * index, as: UInt32.self).bigEndian
                }
            }
            for index in 16..<80 {
                words[index] = rotated(words[index - 3] ^ words[index - 8] ^ words[index - 14] ^ words[index - 16], 1)
            }
            compress(words, into: &state)
        }
        return state.flatMap { word in withUnsafeBytes(of: word.bigEndian) { Array($0) } }
    }

    private static func compress(_ words: [UInt32], into state: inout [UInt32]) {
        var a = state[0]
        var b = state[1]
        var c = state[2]
        var d = state[3]
        var e = state[4]
        for index in 0..<80 {
            let next = rotated(a, 5) &+ mixed(b, c, d, round: index / 20) &+ e &+ words[index]
            e = d
            d = c
            c = rotated(b, 30)
            b = a
            a = next
        }
        state = zip(state, [a, b, c, d, e]).map { $0 &+ $1 }
    }

    private static func mixed(_ b: UInt32, _ c: UInt32, _ d: UInt32, round: Int) -> UInt32 {
        switch round {
        case 0: (b & c | ~b & d) &+ 0x5A82_7999
        case 1: (b ^ c ^ d) &+ 0x6ED9_EBA1
        case 2: (b & c | (b | c) & d) &+ 0x8F1B_BCDC
        default: (b ^ c ^ d) &+ 0xCA62_C1D6
        }
    }

    private static func rotated(_ word: UInt32, _ count: UInt32) -> UInt32 { word << count | word >> (32 - count) }
}
