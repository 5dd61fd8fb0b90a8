internal import CCovey
internal import CoveyModel
internal import CoveySystem
internal import Glibc

extension Ext4Builder {
    private static let mostTrustedAttributes = 100_000

    /// Copies a tree's `trusted.*` attributes into the file system created from it. The kernel hides them from mke2fs,
    /// which lacks `CAP_SYS_ADMIN`. Errors: ``ErrorCode/unsupported`` for too many, or for a line break in a name.
    func copyTrustedAttributes(_ target: String, from folder: String, _ content: Content, pool: BlockingPool)
        async throws
    {
        let values = "\(target).attributes"
        let count = try await pool.run { cancellation in
            var script: [UInt8] = []
            var count = 0
            var buffer = [CChar](repeating: 0, count: 1 << 16)
            for path in content.paths {
                try cancellation.check()
                let file = (Array(folder.utf8) + path).map(CChar.init(bitPattern:)) + [0]
                let shown = String(decoding: path, as: UTF8.self)
                for name in try Self.trustedNames(of: file, shown, &buffer) {
                    count += 1
                    guard count <= Self.mostTrustedAttributes,
                        !(name + path).contains(where: { $0 == 10 || $0 == 13 })
                    else {
                        throw CoveyError(
                            .unsupported, "the image has trusted.* attributes that cannot be stored",
                            remedy: "remove them, or register the image as an ext4 file")
                    }
                    let key = name.map { CChar(bitPattern: $0) } + [0]
                    let size = try check("lgetxattr", shown) { lgetxattr(file, key, &buffer, 1 << 16) }
                    try makeFolder(values)
                    let value = try openFile("\(values)/\(count)", [.writeOnly, .create, .exclusive])
                    try writeAll(value.raw, buffer.prefix(size).map { UInt8(bitPattern: $0) })
                    script += "ea_set -f /values/\(count) ".utf8
                    for word in [path, name] { script += Self.quoted(word) }
                    script.append(10)
                }
            }
            if count > 0 { try writeFileAtomically("\(values)/script", script) }
            return count
        }
        guard count > 0 else { return }
        try await Tool.debugfs.run(
            ["-w", "-f", "/values/script", target], environment: ["E2FSPROGS_FAKE_TIME": "1"],
            sandbox: Sandbox(readable: ["/values": values], writable: [target: target], ignoresModes: true),
            limit: .seconds(600), outputLimit: 1 << 30)
        try await pool.run { @Sendable () throws in try removeTree(values) }
    }

    private static func trustedNames(of file: [CChar], _ shown: String, _ buffer: inout [CChar]) throws -> [[UInt8]] {
        let size = llistxattr(file, &buffer, buffer.count)
        guard size >= 0 || errno == ENOTSUP else { throw SystemError("llistxattr", shown) }
        return buffer.prefix(max(0, size)).map { UInt8(bitPattern: $0) }.split(separator: 0)
            .filter { $0.starts(with: "trusted.".utf8) }.map { Array($0) }
    }

    /// One argument of a debugfs command, and a space.
    static func quoted(_ word: [UInt8]) -> [UInt8] {
        let quote = UInt8(ascii: "\"")
        let escaped: [UInt8] = word.flatMap { $0 == quote ? [quote, quote] : [$0] }
        return [quote] + escaped + [quote, UInt8(ascii: " ")]
    }
}
