import CoveyConfiguration
import CoveyModel
import CoveySystem
import CoveyText
import Testing

@testable import CoveyCLI

@Suite("Text files as people save them", .timeLimit(.minutes(10))) struct TextFileTests {
    private static func saved(_ text: String) -> [[UInt8]] {
        let windows: String = text.split(separator: "\n", omittingEmptySubsequences: false).joined(separator: "\r\n")
        let marked: String = "\u{FEFF}" + windows
        let little: [UInt8] = marked.utf16.flatMap { [UInt8(truncatingIfNeeded: $0), UInt8($0 >> 8)] }
        let big: [UInt8] = marked.utf16.flatMap { [UInt8($0 >> 8), UInt8(truncatingIfNeeded: $0)] }
        let mac: [UInt8] = text.utf8.map { $0 == 10 ? 13 : $0 }
        return [Array(text.utf8), Array(windows.utf8), Array(marked.utf8), little, big, mac]
    }

    private func with(_ bytes: [UInt8], _ body: (String) throws -> Void) throws {
        let path = "/tmp/covey-text-\(UInt64.random(in: .min ... .max))"
        try writeFileAtomically(path, bytes)
        defer { #expect(throws: Never.self) { try removeFile(path) } }
        try body(path)
    }

    @Test("byte order marks, UTF-16 and line endings do not change the text")
    func encodings() throws {
        for text in ["a: é\n\nb: 🐦\n", "a\nb", ""] {
            for bytes in Self.saved(text) { #expect(try TextFile(bytes: bytes, path: "f").text == text) }
        }
        #expect(try TextFile(bytes: Array("\u{FEFF}a\r\nb".utf8), path: "f").verbatim == "a\r\nb")
    }

    @Test("SSH keys, the configuration and user data are read in each of those forms")
    func readers() throws {
        for bytes in Self.saved("ssh-ed25519 AAAA me\n") {
            try with(bytes) { path in
                let keys = try PublicKeys.read(path)
                #expect(keys == ["ssh-ed25519 AAAA me"])
            }
        }
        for bytes in Self.saved("workspace:\n  image: mine") {
            try with(bytes) { path in
                let configuration = try UserConfiguration(file: path)
                #expect(configuration.workspaceImage == "mine")
            }
        }
        for bytes in Self.saved("#!/bin/sh\ntrue\n") {
            try with(bytes) { path in
                let files = try CloudSeed(userData: path, name: nil).files()
                #expect(files.first?.content == Array("#!/bin/sh\ntrue\n".utf8))
            }
        }
    }

    @Test("Latin-1, UTF-16 without a mark, a large file and a key that is an alias are refused with the cause")
    func refusals() throws {
        try with(Array("workspace:\n  image: caf".utf8) + [0xE9]) { path in
            let latin = #expect(throws: CoveyError.self) { try UserConfiguration(file: path) }
            #expect(latin?.message == "\(path):2: the line is not UTF-8 text")
        }
        let wide = #expect(throws: CoveyError.self) { try TextFile(bytes: [65, 0, 10, 0], path: "f") }
        #expect(wide?.message == "f:1: the line is not UTF-8 text")
        try with([UInt8](repeating: 35, count: 1025)) { path in
            let large = #expect(throws: CoveyError.self) { try TextFile(input: path, limit: .kibibytes(1)) }
            #expect(large?.message == "\(path) is larger than the limit of 1.0 KiB")
        }
        let alias = #expect(throws: CoveyError.self) { try UserConfiguration(text: "a: &a [1]\n*a : 2\n", path: "f") }
        #expect(alias?.message == "f:2:1: a key cannot be an alias of a map or a list")
    }
}
