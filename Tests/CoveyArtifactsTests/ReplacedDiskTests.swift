import CoveyModel
import CoveyRootDisks
import CoveyStorage
import CoveySystem
import Testing

@Suite("Root disks that are copied or converted", .timeLimit(.minutes(10)))
struct ReplacedDiskTests {
    private let disks = RootDisks(.qcow2, instance: testInstance)

    private func withImage(_ body: (String, StoredImage) async throws -> Void) async throws {
        try await withScratch { directory in
            try writeFileAtomically("\(directory)/image", [UInt8](repeating: 1, count: 1 << 20))
            let image = StoredImage(
                digest: "sha256:0", path: "\(directory)/image", size: .mebibytes(1), allocated: .mebibytes(1),
                configuration: ImageConfiguration())
            try await body(directory, image)
        }
    }

    @Test("a raw disk is shared by a copy, which replaces a disk of any kind only once it is complete")
    func copied() async throws {
        try await withImage { directory, image in
            let source = "\(directory)/source"
            let target = "\(directory)/root"
            _ = try await disks.provision(at: target, over: image, size: image.size, for: .qemu)
            await #expect(throws: CoveyError.self) { try await disks.share(source, with: target, over: image) }
            #expect(try await disks.capacity(at: target, over: image) == image.size)

            _ = try await disks.provision(at: source, over: image, size: .mebibytes(2), for: .firecracker)
            #expect(try await disks.canLayer(at: source, for: .qemu))
            #expect(try await !disks.canLayer(at: source, for: .firecracker))
            try await disks.share(source, with: target, over: image)
            #expect(try listFolder(directory).filter { $0.hasPrefix("root") } == ["root.raw", "root.raw.origin"])
            #expect(try await disks.capacity(at: target, over: image) == .mebibytes(2))
        }
    }

    @Test("a raw file takes the place of a disk with layers")
    func converted() async throws {
        try await withImage { directory, image in
            let path = "\(directory)/root"
            _ = try await disks.provision(at: path, over: image, size: image.size, for: .qemu)
            _ = try await disks.putLayer(at: path, as: "\(directory)/layer", over: image)
            try writeFileAtomically("\(path).converted", [UInt8](repeating: 2, count: 1 << 20))
            try await disks.replace(at: path, byRawFile: "\(path).converted", over: image)
            let disk = try await disks.provision(at: path, over: image, size: nil, for: .firecracker)
            #expect(try disk.format == .raw && readFile(disk.path).first == 2)
            #expect(try listFolder(directory).filter { $0.hasPrefix("root") } == ["root.raw", "root.raw.origin"])
        }
    }
}
