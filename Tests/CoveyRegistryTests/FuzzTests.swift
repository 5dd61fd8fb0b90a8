import CoveyModel
import CoveySystem
import CoveyTesting
import FoundationEssentials
import Glibc
import Testing

@testable import CoveyRegistry

/// Inputs of Tests/CoveyRegistryTests/Corpus, and what seeded changes make of them: read or refused, in bounded time,
/// and nothing outside the folder.
@Suite("Fuzzing", .timeLimit(.minutes(Fuzzer.minutes)))
struct FuzzTests {
    /// The corpus of a kind, which is committed.
    private func corpus(_ kind: String) throws -> [[UInt8]] {
        let folder = parentFolder(#filePath) + "/Corpus/\(kind)"
        let inputs = try listFolder(folder).map { try readFile("\(folder)/\($0)") }
        try #require(!inputs.isEmpty)
        return inputs
    }

    @Test("manifests, configurations and challenges are read or refused")
    func documents() throws {
        for input in Fuzzer(try corpus("manifest"), rounds: 5000) {
            let bytes = input.bytes
            do { _ = try Manifest.read(bytes, type: nil) } catch {
                #expect([.corrupt, .unsupported].contains(error.code), "\(input)")
            }
            do { _ = try ConfigurationDocument.read(bytes, platform: .of(.amd64), layers: 1).programs() } catch {
                #expect([.corrupt, .unsupported].contains(error.code), "\(input)")
            }
            _ = Challenge.read(String(decoding: bytes, as: UTF8.self))
        }
    }

    @Test("layers are unpacked or refused, and nothing appears outside the tree")
    func layers() throws {
        let scratch = try Scratch("fuzz")
        var limits = UnpackLimits()
        limits.content = .mebibytes(4)
        limits.file = .mebibytes(2)
        limits.entries = 500
        var unpacked = 0
        let bait = try scratch.write("bait", "untouched")
        for input in Fuzzer(try corpus("layer"), rounds: 50) {
            let path = "\(scratch.path)/layer"
            try writeFileAtomically(path, input.withTarChecksums)
            let tree = try scratch.folder("tree")
            do {
                try Unpacker(into: tree, limits: limits).apply(path, name: "layer", Cancellation())
                unpacked += 1
            } catch {
                let error = CoveyError.wrapping(error)
                #expect(
                    [.corrupt, .exhausted, .unsupported, .invalid, .failure].contains(error.code), "\(input): \(error)")
            }
            try removeTree(tree)
            #expect(try listFolder(scratch.path) == ["bait", "layer"], "\(input)")
        }
        #expect(try readText(bait) == "untouched")
        #expect(unpacked > 0)
    }
}
