import CoveyModel
import CoveyRootDisks
import CoveyStorage
import CoveySystem
import Testing

@testable import CoveyArtifacts

@Suite("Root disks of the default size", .timeLimit(.minutes(10)))
struct DefaultDiskTests {
    private struct FailingResizer: FileSystemResizer {
        func resize(_ file: String, to size: ByteCount) async throws { throw CoveyError(.failure, "not resized") }
    }

    private func disks(_ strategy: DiskStrategy, _ resizer: any FileSystemResizer = Ext4Resizer()) -> RootDisks {
        RootDisks(strategy, instance: testInstance, patches: GrowthPatchCache(resizer) { Issue.record($0) })
    }

    private func withImage(_ body: (String, ImageStore, StoredImage) async throws -> Void) async throws {
        try await withScratch { folder in
            let store = ImageStore(root: "\(folder)/images")
            try await body("\(folder)/root", store, try await store.build(newID(), from: .builtIn) { _, _, _, _ in })
        }
    }

    @Test(
        "a new disk is sparse, holds a clean 10 GiB file system, and has a format that its driver reads",
        arguments: [DriverName.qemu, .firecracker, .cloudHypervisor])
    func grown(driver: DriverName) async throws {
        try await withImage { path, store, image in
            _ = try await disks(.qcow2).provision(at: "\(path)-first", over: image, size: nil, for: driver)
            // The next daemon finds the patch.
            _ = try await store.sweep(keeping: Set(try listFolder(store.folder.root).compactMap { ImageID($0) }))
            let disk = try await disks(.qcow2, FailingResizer()).provision(
                at: path, over: image, size: nil, for: driver)
            #expect(disk.strategy == (driver == .qemu ? .qcow2 : .copy))
            #expect(try CoveySystem.FileFacts(disk.path).allocated < image.allocated.bytes + 1_000_000)
            if driver == .qemu { try await Tool.qemuImage.run(["check", disk.path], limit: .seconds(60)) }
            try await store.flatten(disk, over: image, to: "\(path)-flat", vm: "web")
            let report = try await Tool.e2fsck.run(["-fn", "\(path)-flat"], limit: .seconds(60)).text
            #expect(report.contains("/655360 files") && report.contains("/2621440 blocks"), "\(report)")
        }
    }

    @Test("a smaller size is honoured, and an existing disk never shrinks", arguments: [DiskStrategy.qcow2, .copy])
    func sizes(strategy: DiskStrategy) async throws {
        try await withImage { path, _, image in
            let disks = disks(strategy, FailingResizer())
            let steps: [(ByteCount?, ByteCount)] = [
                (.mebibytes(64), .mebibytes(64)), (nil, .mebibytes(64)), (.gibibytes(10), .gibibytes(10)),
                (.gibibytes(1), .gibibytes(10)),
            ]
            for (asked, expected) in steps {
                _ = try await disks.provision(at: path, over: image, size: asked, for: .qemu)
                #expect(try await disks.capacity(at: path, over: image) == expected)
            }
        }
    }

    @Test("a half-patched disk is replaced, and a failed resize is reported and left to the guest")
    func failures() async throws {
        try await withImage { path, _, image in
            _ = try await disks(.copy).create(at: path, over: image, size: nil)
            try writeFileAtomically("\(path).incomplete", [])
            try await confirmation { reported in
                let failing = RootDisks(
                    .copy, instance: testInstance, patches: GrowthPatchCache(FailingResizer()) { _ in reported() })
                _ = try await failing.provision(at: path, over: image, size: nil, for: .qemu)
            }
            #expect(try await disks(.copy).capacity(at: path, over: image) == ByteCount.defaultRootDisk)
            #expect(try listFolder(parentFolder(image.path)).sorted() == ["manifest.json", "root.ext4"])
        }
    }

    @Test("a promoted disk shrinks to its image's size, or to what its files need", arguments: [1, 60])
    func promoted(mebibytes: Int) async throws {
        try await withImage { path, store, image in
            let disk = try await disks(.copy).provision(at: path, over: image, size: nil, for: .qemu)
            try writeFileAtomically("\(path)-file", [UInt8](repeating: 7, count: mebibytes << 20))
            try await Tool.debugfs.run(["-w", "-R", "write \(path)-file file", disk.path], limit: .seconds(60))
            let made = try await store.make(newID(), from: .disk(disk, vm: "web", image: image)) { _, _, _, _ in }
            #expect(mebibytes == 1 ? made.size == image.size : made.size < .mebibytes(128), "\(made.size)")
            try await Tool.debugfs.run(["-R", "dump file \(path)-back", made.path], limit: .seconds(60))
            try await Tool(name: "cmp", package: "diffutils").run(
                ["\(path)-file", "\(path)-back"], limit: .seconds(60))
            let next = try await disks(.copy).provision(at: "\(path)-next", over: made, size: nil, for: .qemu)
            try await Tool.e2fsck.run(["-fn", next.path], limit: .seconds(60))
        }
    }

    @Test("files keep their modification times in an image")
    func dates() async throws {
        try await withScratch { folder in
            try makeFolder("\(folder)/tree")
            try writeFileAtomically("\(folder)/tree/file", [1])
            try setFileTimes("\(folder)/tree/file", secondsSince1970: 0x6000_0000)
            try await Ext4Builder(label: "test", uuid: "636f7665-792d-6275-7379-000000000002", readOnly: false).make(
                "\(folder)/image", from: "\(folder)/tree", size: .mebibytes(32), inodes: 64, pool: BlockingPool())
            let facts = try await Tool.debugfs.run(["-R", "stat /file", "\(folder)/image"], limit: .seconds(60)).text
            #expect(facts.contains("mtime: 0x60000000"), "\(facts)")
        }
    }
}
