import CoveyModel
import CoveySystem
import CoveyTesting
import Glibc
import Testing

@testable import CoveyArtifacts

/// Inputs of Tests/CoveyArtifactsTests/Corpus, and what seeded changes make of them: read or refused, in bounded time.
@Suite("Fuzzing of kernels and disks", .timeLimit(.minutes(Fuzzer.minutes)))
struct FuzzTests {
    /// The corpus of a kind, which is committed, by name.
    private func corpus(_ kind: String) throws -> [(name: String, bytes: [UInt8])] {
        let folder = parentFolder(#filePath) + "/Corpus/\(kind)"
        let inputs = try listFolder(folder).sorted().map { ($0, try readFile("\(folder)/\($0)")) }
        try #require(!inputs.isEmpty)
        return inputs
    }

    @Test("kernels are unpacked or refused by what they are, and nothing is written beside them")
    func kernels() async throws {
        try await withScratch { folder in
            let corpus = try corpus("kernel")
            for input in Fuzzer(corpus.map(\.bytes), rounds: 80) {
                let name = corpus[input.origin].name
                try writeFileAtomically("\(folder)/in", name.hasSuffix(".tar") ? input.withTarChecksums : input.bytes)
                do { try take("\(folder)/in", in: folder) } catch {
                    let error = CoveyError.wrapping(error)
                    #expect([.corrupt, .unsupported, .invalid].contains(error.code), "\(name), \(input): \(error)")
                    #expect(!input.isOriginal || name == "vmlinux-without-pvh", "\(name): \(error)")
                }
                #expect(try listFolder(folder).filter { !["in", "work"].contains($0) } == [])
                try removeTree("\(folder)/work")
            }
        }
    }

    /// What an import does with a file.
    private func take(_ file: String, in folder: String) throws {
        let work = "\(folder)/work"
        try makeFolder("\(work)/modules")
        let image = "\(work)/vmlinuz"
        let source = ModuleSource(
            modules: "\(work)/modules", kernel: image, subject: "input", cancellation: Cancellation())
        var kernel = file
        switch try KernelFile.recognise(file, subject: "input") {
        case .package:
            try source.unpackPackages([file])
            kernel = image
        case .archive:
            try source.unpackCollection(file)
            kernel = image
        case .bootImage, .elf: break
        }
        let unpacked = try KernelFile.unpack(kernel, to: "\(work)/vmlinux", subject: "input", Cancellation())
        #expect(!unpacked.release.contains("/"))
    }

    @Test("disks are recognised or refused; no size or partition of them lies outside")
    func disks() throws {
        let size = ByteCount.mebibytes(8)
        let corpus = try corpus("disk")
        for input in Fuzzer(corpus.map(\.bytes), rounds: 15_000) {
            let (name, bytes) = (corpus[input.origin].name, input.bytes)
            do {
                let file = try bytes.withUnsafeBytes { try DiskImageFile($0, size: size, subject: name) }
                switch file {
                case .partitioned(let table):
                    #expect(table.partitions.allSatisfy { $0.offset > 0 && $0.offset + $0.size <= size.bytes })
                case .qcow2(let header): #expect(header.size.bytes > 0)
                case .fileSystem:
                    let block = try bytes.withUnsafeBytes { try Ext4Superblock($0, subject: name) }
                    #expect(block.size.bytes > 0)
                case .archive, .compressed: break
                }
            } catch {
                let error = CoveyError.wrapping(error)
                #expect([.corrupt, .unsupported, .invalid].contains(error.code), "\(name), \(input): \(error)")
                #expect(!input.isOriginal, "\(name): \(error)")
            }
        }
    }
}
