import CoveyModel
import CoveyRepositories
import CoveySystem
import CoveyTesting
import Glibc
import Synchronization
import Testing

@testable import CoveyNode

@Suite("Volumes as files", .timeLimit(.minutes(10))) struct VolumeFileTests {
    private static let upload = "spool:abc:upload"

    private func export(_ rig: Rig, _ name: String) async throws -> [UInt8] {
        let bytes = Mutex<[UInt8]>([])
        try await #require(rig.current).volumeTransfer.export(rig.repositories.volumes.get(.standard, name)) { part in
            bytes.withLock { $0 += part }
        }
        return bytes.withLock { $0 }
    }

    private func unpack(_ rig: Rig, _ bytes: [UInt8], isImage: Bool = false) async throws -> VolumeSpec {
        let agent = try #require(rig.current)
        try removeTree(agent.spool.directory(Self.upload))
        try makeFolder(agent.spool.directory(Self.upload))
        try writeFileAtomically(agent.spool.path(Self.upload), bytes)
        let (manifest, size) = try await agent.volumeTransfer.unpack(Self.upload, isImage: isImage)
        var spec = VolumeSpec(size: size, format: manifest.format)
        spec.upload = "abc"
        return spec
    }

    private func create(_ rig: Rig, _ spec: VolumeSpec) async throws -> (
        volume: Volume, operation: CoveyModel.Operation
    ) {
        try await rig.repositories.volumes.create(
            .standard, name: "new", spec: spec, node: rig.node, requestID: "import")
    }

    @Test("an export and its import have a volume's data and size, and spend nothing on its holes")
    func roundTrip() async throws {
        try await Rig.with { rig in
            try rig.start()
            let id = try #require(try await rig.addVolume("data", holding: "start").volumeID)
            let end = ByteCount.gibibytes(100)
            let file = try openFile(rig.path(id), .writeOnly)
            try SparseFile.write(Array("end".utf8), to: file.raw, at: end.bytes - 3)
            let bytes = try await export(rig, "data")
            #expect(bytes.count < 1 << 20)
            let made = try await create(rig, unpack(rig, bytes))
            try await rig.complete(made.operation)
            let path = rig.path(made.volume.metadata.id)
            let copy = try openFile(path, .readOnly)
            let head = try SparseFile.read(copy.raw, at: 0, count: 5)
            let tail = try SparseFile.read(copy.raw, at: end.bytes - 3, count: 9)
            #expect(head + tail == Array("startend".utf8))
            #expect(try made.volume.spec.size == end && FileFacts(path).allocated < 1 << 20)
            #expect(try listFolder(rig.layout.uploads) == [])
        }
    }

    @Test("a file that is cut off, changed or of another kind is refused")
    func damaged() async throws {
        try await Rig.with { rig in
            try rig.start()
            _ = try await rig.addVolume("data", holding: "content")
            let bytes = try await export(rig, "data")
            var changed = bytes
            let place = bytes.indices.first { bytes[$0...].starts(with: "content".utf8) }
            changed[try #require(place)] ^= 1
            let cases: [([UInt8], Bool, ErrorCode)] = [
                (Array(bytes.dropLast(2048)), false, .corrupt), (Array(bytes.prefix(3000)), false, .corrupt),
                (changed, false, .corrupt), ([], false, .invalid), (bytes, true, .invalid),
                (Array("QFI".utf8) + [0xFB], true, .invalid),
            ]
            for (file, isImage, code) in cases {
                let error = await #expect(throws: CoveyError.self) { try await unpack(rig, file, isImage: isImage) }
                #expect(error?.code == code && error?.remedy != nil, "\(error as Any)")
            }
        }
    }

    @Test("a disk image is mounted only if it holds ext4, and an import whose upload is lost leaves no volume")
    func images() async throws {
        try await Rig.with { rig in
            try rig.start()
            var image = [UInt8](repeating: 1, count: 4096)
            #expect(try await unpack(rig, image, isImage: true).format == .raw)
            image.replaceSubrange(0x438..<0x43A, with: [0x53, 0xEF])
            let spec = try await unpack(rig, image, isImage: true)
            #expect(spec.format == .ext4)
            try await #require(rig.current).spool.sweep()
            let error = try await rig.wait(create(rig, spec).operation).status.error
            #expect(error?.remedy == "import the file again")
            try await rig.eventually("the record is gone") { try await rig.repositories.volumes.list().items.isEmpty }
        }
    }
}
