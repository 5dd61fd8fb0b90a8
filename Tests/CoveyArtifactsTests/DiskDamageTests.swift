import CoveyModel
import CoveyStorage
import CoveySystem
import Glibc
import Testing

@testable import CoveyArtifacts
@testable import CoveyRootDisks

/// The layout of a daemon's root, with an image and the disk of the VM `a`.
private struct Root {
    let path: String
    let store: RootDisks

    var disk: String { "\(path)/vms/a/root" }
    var layers: String { "\(path)/vms/.layers" }
    var image: StoredImage {
        StoredImage(
            digest: "sha256:0", path: "\(path)/images/one/root.ext4", size: .mebibytes(8), allocated: ByteCount(4096),
            configuration: ImageConfiguration())
    }

    init(_ path: String, _ strategy: DiskStrategy = .qcow2) {
        self.path = path
        store = RootDisks(strategy, instance: InstanceID(random: 1), merger: QEMULayerMerger())
    }

    /// Gives the disk the layers t1, t2 and so on. Each of them, and the overlay, has one more megabyte written.
    func populate(layers count: Int) async throws {
        for directory in [parentFolder(image.path), parentFolder(disk), layers] { try makeFolder(directory) }
        try await Tool(name: "mke2fs", package: "e2fsprogs").run(["-q", image.path, "8M"], limit: .seconds(60))
        for number in 1...count + 1 {
            let open = try await store.create(at: disk, over: image, size: .mebibytes(16))
            let format = open.format.rawValue
            try await Tool(name: "qemu-io", package: "qemu-utils").run(
                ["-f", format, "-c", "write -P \(number) \(number)M 1M", open.path], limit: .seconds(60))
            if number <= count { _ = try await store.putLayer(at: disk, as: "\(layers)/t\(number)", over: image) }
        }
    }

    /// The first byte of the megabytes 1 to `count`.
    func content(of disk: String, count: Int) async throws -> [UInt8] {
        let flat = "\(path)/flat"
        try removeFile(flat)
        let open = try await store.create(at: disk, over: image, size: nil)
        try await UploadedImage(layers: nil, pool: BlockingPool()).flatten(open, over: image, to: flat, vm: "a")
        let bytes = try readFile(flat)
        return (1...count).map { bytes[$0 << 20] }
    }

    func referenced() async throws -> Set<String> { try await store.referencedLayers(at: disk, in: layers) }
}

@Suite("Root disks that were moved or damaged", .timeLimit(.minutes(10)))
struct DiskDamageTests {
    @Test("a disk has its content after its root has moved", arguments: [DiskStrategy.qcow2, .copy], [0, 2])
    func movedRoot(strategy: DiskStrategy, layers: Int) async throws {
        try await withScratch { folder in
            try await Root("\(folder)/old", strategy).populate(layers: layers)
            try makeFolder("\(folder)/deeper")
            try #require(rename("\(folder)/old", "\(folder)/deeper/new") == 0)
            let root = Root("\(folder)/deeper/new", strategy)
            let expected = (1...layers + 1).map(UInt8.init)
            #expect(try await root.content(of: root.disk, count: layers + 1) == expected)
            #expect(try await root.referenced() == (layers == 0 ? [] : ["t1", "t2"]))

            _ = try await root.store.putLayer(at: root.disk, as: "\(root.layers)/later", over: root.image)
            try makeFolder("\(root.path)/vms/b")
            try await root.store.share(root.disk, with: "\(root.path)/vms/b/root", over: root.image)
            try await root.store.verify(at: "\(root.path)/vms/b/root", over: root.image)
            #expect(try await root.content(of: "\(root.path)/vms/b/root", count: layers + 1) == expected)
        }
    }

    @Test("layers that were merged before a move are shortened after it, and a renamed directory keeps its disk")
    func mergedAndRenamed() async throws {
        try await withScratch { folder in
            let old = Root("\(folder)/old")
            try await old.populate(layers: 4)
            try await old.store.mergeLayers(at: old.disk, from: "\(old.layers)/t4")
            try #require(rename(old.path, "\(folder)/new") == 0)
            let root = Root("\(folder)/new")
            #expect(try await root.store.shortenLayers(at: root.disk) == 2)
            #expect(try await root.referenced() == ["t1", "t4"])
            // As the recovery of a quarantined VM does.
            try #require(rename(parentFolder(root.disk), "\(root.path)/vms/b") == 0)
            try await root.store.verify(at: "\(root.path)/vms/b/root", over: root.image)
            #expect(try await root.content(of: "\(root.path)/vms/b/root", count: 5) == [1, 2, 3, 4, 5])
        }
    }

    @Test("a disk keeps its layers whatever happens to its list", arguments: ["removed", "cut", "flipped"])
    func damagedList(damage: String) async throws {
        try await withScratch { folder in
            let root = Root(folder)
            try await root.populate(layers: 3)
            let list = "\(root.disk).layers"
            let text = try readText(list)
            switch damage {
            case "removed": try removeFile(list)
            case "cut":
                try writeFileAtomically(list, Array(text.split(separator: "\n")[...1].flatMap { "\($0)\n".utf8 }))
            default: try writeFileAtomically(list, Array(text.replacing("t2.qcow2", with: "u2.qcow2").utf8))
            }
            #expect(try await root.referenced() == ["t1", "t2", "t3"])
            let found = await #expect(throws: CoveyError.self) {
                try await root.store.verify(at: root.disk, over: root.image)
            }
            #expect(found?.code == .corrupt)
            guard damage == "cut" else { return }
            let refusal = await #expect(throws: CoveyError.self) {
                try await root.store.create(at: root.disk, over: root.image, size: nil)
            }
            #expect(refusal?.description.contains("lacks the layer t2.qcow2") == true, "\(refusal as Any)")
        }
    }

    @Test("each file of a disk is named if it is truncated or missing", arguments: [DiskStrategy.qcow2, .copy])
    func damagedFile(strategy: DiskStrategy) async throws {
        try await withScratch { folder in
            let root = Root(folder, strategy)
            try await root.populate(layers: 2)
            let overlay = try await root.store.create(at: root.disk, over: root.image, size: nil).path
            for file in try listFolder(root.layers).map({ "\(root.layers)/\($0)" }) + [overlay] {
                let bytes = try readFile(file)
                // What lies behind a raw disk's file system is not checked.
                for length in [min(bytes.count, 8 << 20) - 65536, 4096, 0, nil] {
                    if let length { try #require(truncate(file, length) == 0) } else { try removeFile(file) }
                    let found = await #expect(throws: CoveyError.self) {
                        try await root.store.verify(at: root.disk, over: root.image)
                    }
                    #expect(found?.code == .corrupt && found?.message.hasPrefix(file) == true, "\(found as Any)")
                }
                try writeFileAtomically(file, bytes)
                try await root.store.verify(at: root.disk, over: root.image)
            }
        }
    }
}
