import CoveySystem
import Glibc
import Testing

@testable import CoveyArtifacts

@Suite(.timeLimit(.minutes(5))) struct SparseDigestTests {
    private func digest(size: Int, _ writes: [Int: [UInt8]]) throws -> String {
        let path = "/tmp/cvy-digest-\(UInt64.random(in: .min ... .max))"
        defer { try? removeFile(path) }
        let file = try openFile(path, [.writeOnly, .create, .exclusive])
        try check("ftruncate", path) { ftruncate(file.raw, size) }
        for (offset, bytes) in writes { try check("pwrite", path) { pwrite(file.raw, bytes, bytes.count, offset) } }
        let digest = try Digest.image(path, Cancellation())
        #expect(try Digest.file(path, matches: digest, Cancellation()))
        #expect(try !Digest.file(path, matches: digest + "0", Cancellation()))
        return digest
    }

    @Test("a large image's digest skips holes, and depends on the content and the size alone")
    func large() throws {
        let (size, far) = (1 << 40, 1 << 39)
        let first = try digest(size: size, [far: [1]])
        #expect(try digest(size: size, [far: [1], 4096: [UInt8](repeating: 0, count: 200_000)]) == first)
        let others = [
            try digest(size: size + 1, [far: [1]]), try digest(size: size, [far: [2]]),
            try digest(size: size, [far + 65536: [1]]), try digest(size: size, [far: [1], size - 1: [1]]),
        ]
        #expect(Set(others + [first]).count == 5)
    }

    @Test("a small image keeps its SHA-256")
    func small() throws {
        #expect(
            try digest(size: 3, [0: Array("abc".utf8)])
                == "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad")
    }
}
