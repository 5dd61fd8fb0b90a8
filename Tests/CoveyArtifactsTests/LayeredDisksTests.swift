import CoveyDiskConformance
import CoveyModel
import CoveyStorage
import CoveySystem
import Glibc
import Testing

@testable import CoveyArtifacts
@testable import CoveyRootDisks

@Suite("Layers of root disks", .timeLimit(.minutes(10)))
struct LayeredDisksTests {
    private static let place = 1 << 20

    private struct Bench {
        let folder: String
        let store: RootDisks
        let image: StoredImage
        let access = OverlayAccess()

        init(_ folder: String, _ strategy: DiskStrategy = .qcow2) throws {
            self.folder = folder
            guard let instance = InstanceID("0badcafe") else { throw CancellationError() }
            store = RootDisks(strategy, instance: instance, merger: QEMULayerMerger())
            let path = "\(folder)/root.ext4"
            try writeFileAtomically(path, Array("content".utf8))
            #expect(truncate(path, 32 << 20) == 0)
            image = StoredImage(
                digest: "sha256:0", path: path, size: .mebibytes(32), allocated: ByteCount(4096),
                configuration: ImageConfiguration())
        }

        /// A disk of a machine, with a value written.
        func disk(_ name: String, _ value: UInt8) async throws -> RootDisk {
            try makeFolder("\(folder)/\(name)")
            let disk = try await store.create(at: "\(folder)/\(name)/root", over: image, size: nil)
            if disk.format == .raw {
                try await RawDiskAccess().write(disk, value, at: place, count: 4096)
            } else {
                try await write(disk, value)
            }
            return disk
        }

        func open(_ name: String) async throws -> RootDisk {
            try await store.create(at: "\(folder)/\(name)/root", over: image, size: nil)
        }

        func write(_ disk: RootDisk, _ value: UInt8) async throws {
            try await access.write(disk, value, at: place, count: 4096)
        }

        func value(_ disk: RootDisk) async throws -> UInt8? {
            let bytes = try await access.read(disk, at: place, count: 4096)
            return bytes.allSatisfy { $0 == bytes[0] } ? bytes[0] : nil
        }
    }

    @Test(
        "copies share layers and change nothing of each other's, over several generations",
        arguments: [DiskStrategy.qcow2, .copy])
    func generations(strategy: DiskStrategy) async throws {
        try await withScratch { folder in
            let bench = try Bench(folder, strategy)
            _ = try await bench.disk("a", 1)
            try makeFolder("\(folder)/t1")
            var a = try await bench.store.putLayer(at: "\(folder)/a/root", as: "\(folder)/t1/root", over: bench.image)
            #expect(try await bench.value(a) == 1)
            try await bench.write(a, 2)
            try makeFolder("\(folder)/b")
            try await bench.store.share("\(folder)/a/root", with: "\(folder)/b/root", over: bench.image)
            let b = try await bench.open("b")
            #expect(try await bench.value(b) == 1)
            try await bench.write(b, 3)
            // A second generation, of what has changed since.
            try makeFolder("\(folder)/t2")
            a = try await bench.store.putLayer(at: "\(folder)/a/root", as: "\(folder)/t2/root", over: bench.image)
            try makeFolder("\(folder)/c")
            try await bench.store.share("\(folder)/a/root", with: "\(folder)/c/root", over: bench.image)
            let c = try await bench.open("c")
            #expect(
                c.between
                    == (strategy == .copy
                        ? ["\(folder)/t2/root.qcow2"] : ["\(folder)/t2/root.qcow2", "\(folder)/t1/root.qcow2"]))
            #expect(c.backing == (strategy == .copy ? "\(folder)/t1/root.raw" : bench.image.path))
            try await bench.write(c, 4)
            for (name, value) in [("a", 2), ("b", 3), ("c", 4)] as [(String, UInt8)] {
                #expect(try await bench.value(try await bench.open(name)) == value, "\(name)")
            }
            #expect(try await bench.store.layers(at: "\(folder)/c/root") == ["\(folder)/t2/root", "\(folder)/t1/root"])
            // Stopped machines are copied, and go.
            try makeFolder("\(folder)/d")
            try await bench.store.copy(from: "\(folder)/c/root", to: "\(folder)/d/root", over: bench.image)
            try await bench.store.remove(at: "\(folder)/c/root")
            try await bench.store.remove(at: "\(folder)/c/root")
            #expect(try listFolder("\(folder)/c").isEmpty)
            #expect(try await bench.value(try await bench.open("d")) == 4)
            for name in ["a", "b", "d"] { try await bench.store.remove(at: "\(folder)/\(name)/root") }
            for layer in ["t1", "t2"] {
                try await bench.store.dropLayer("\(folder)/\(layer)/root")
                #expect(try listFolder("\(folder)/\(layer)").isEmpty)
            }
        }
    }

    @Test(
        "merged layers hold for all that stand on any of them what they held, and those that nobody needs can go",
        arguments: [DiskStrategy.qcow2, .copy])
    func merged(strategy: DiskStrategy) async throws {
        try await withScratch { folder in
            let bench = try Bench(folder, strategy)
            let (disk, copy) = ("\(folder)/a/root", "\(folder)/b/root")
            _ = try await bench.disk("a", 1)
            try makeFolder("\(folder)/b")
            for number in 2...11 {
                let a = try await bench.store.putLayer(at: disk, as: "\(folder)/t\(number)", over: bench.image)
                if number == 6 { try await bench.store.share(disk, with: copy, over: bench.image) }
                try await bench.write(a, UInt8(number))
                try await bench.access.write(a, UInt8(number), at: Self.place + number << 16, count: 4096)
                guard number == 8 else { continue }
                // Zeros that are no data hide what lies below them all the same.
                let io = Tool(name: "qemu-io", package: "qemu-utils")
                try await io.run(["-f", "qcow2", "-c", "write -z 0 64k", a.path], limit: .seconds(60))
            }
            func expectContent() async throws {
                for (name, last) in [("a", 11), ("b", 5)] {
                    let disk = try await bench.open(name)
                    #expect(try await bench.value(disk) == UInt8(last), "\(name)")
                    let start = try await bench.access.read(disk, at: 0, count: 4096)
                    #expect(start.allSatisfy { $0 == 0 } == (name == "a"), "\(name)")
                    for number in 2...11 {
                        let bytes = try await bench.access.read(disk, at: Self.place + number << 16, count: 4096)
                        #expect(Set(bytes) == [number <= last ? UInt8(number) : 0], "\(name) \(number)")
                    }
                }
            }
            try await expectContent()
            try await bench.store.mergeLayers(at: disk, from: "\(folder)/t11")
            // Until somebody says so the disk stands on all of them.
            #expect(try await bench.store.layers(at: disk).count == 10)
            #expect(try await bench.store.depth(at: disk) == 2)
            try await expectContent()
            #expect(try await bench.store.shortenLayers(at: disk) == 2)
            #expect(try await bench.store.layers(at: disk) == ["\(folder)/t11", "\(folder)/t2"])
            #expect(try await bench.store.layers(at: copy).count == 5, "the copy's are its own")
            for number in 7...10 { try await bench.store.dropLayer("\(folder)/t\(number)") }
            try await expectContent()
            try await Tool.qemuImage.run(["check", "\(folder)/t11.qcow2"], limit: .seconds(60))
            #expect(try !listFolder(folder).contains { $0.contains(".merged") })
        }
    }

    @Test("a layer that a machine still writes to stays what it is when those below it are merged")
    func written() async throws {
        try await withScratch { folder in
            let bench = try Bench(folder)
            let disk = "\(folder)/a/root"
            _ = try await bench.disk("a", 1)
            for number in 2...6 {
                let a = try await bench.store.putLayer(at: disk, as: "\(folder)/t\(number)", over: bench.image)
                if number < 6 { try await bench.write(a, UInt8(number)) }
            }
            let inode = try NodeFacts("\(folder)/t6.qcow2").inode
            try await bench.store.mergeLayers(at: disk, from: "\(folder)/t5")
            #expect(try NodeFacts("\(folder)/t6.qcow2").inode == inode)
            #expect(try await bench.store.depth(at: disk) == 3)
            #expect(try await bench.value(try await bench.open("a")) == 5)
            try await bench.store.mergeLayers(at: disk, from: "\(folder)/gone")
            #expect(try await bench.store.depth(at: disk) == 3)
        }
    }

    @Test("a disk with layers grows, and is whole to qemu-img")
    func grown() async throws {
        try await withScratch { folder in
            let bench = try Bench(folder)
            _ = try await bench.disk("a", 1)
            _ = try await bench.store.putLayer(at: "\(folder)/a/root", as: "\(folder)/t", over: bench.image)
            let disk = try await bench.store.create(at: "\(folder)/a/root", over: bench.image, size: .gibibytes(1))
            #expect(try await bench.access.size(disk) == 1 << 30)
            #expect(try await bench.value(disk) == 1)
            for path in [disk.path, "\(folder)/t.qcow2"] {
                try await Tool(name: "qemu-img", package: "qemu-utils").run(["check", path], limit: .seconds(60))
            }
        }
    }

    @Test("a disk is what it was until its list is there, and what was half-made is made again")
    func interrupted() async throws {
        try await withScratch { folder in
            let bench = try Bench(folder)
            let before = try await bench.disk("a", 1)
            // As a crash leaves it: the layer has its name, and an overlay is there.
            try check("link", before.path) { link(before.path, "\(folder)/t.qcow2") }
            try writeFileAtomically("\(folder)/a/root.77.qcow2", [])
            let still = try await bench.open("a")
            #expect(still == before)
            try await bench.write(still, 5)
            let after = try await bench.store.putLayer(at: "\(folder)/a/root", as: "\(folder)/t", over: bench.image)
            #expect(try await bench.value(after) == 5 && !fileExists(before.path))
            try await bench.store.remove(at: "\(folder)/a/root")
            #expect(try listFolder("\(folder)/a").isEmpty)
        }
    }

    @Test("a disk is not copied to where that would leave machines no room")
    func room() async throws {
        try await withScratch { folder in
            let bench = try Bench(folder)
            let disk = try await bench.disk("a", 1)
            try await withSmallDisk(at: "\(folder)/small", size: "64m") { small in
                let copying = UploadedImage(layers: nil, pool: BlockingPool())
                let error = await #expect(throws: CoveyError.self) {
                    try await copying.flatten(disk, over: bench.image, to: "\(small)/disk", vm: "a")
                }
                #expect(error?.code == .exhausted, "\(error as Any)")
                let left = try listFolder(small)
                #expect(left.isEmpty)
            }
        }
    }

    @Test("a raw file becomes the only layer of a new disk, which needs nothing else")
    func adopted() async throws {
        try await withScratch { folder in
            let bench = try Bench(folder)
            let file = "\(folder)/sent"
            try writeFileAtomically(file, [])
            #expect(truncate(file, 64 << 20) == 0)
            let sent = RootDisk(strategy: .copy, path: file, format: .raw)
            try await RawDiskAccess().write(sent, 7, at: Self.place, count: 4096)
            try makeFolder("\(folder)/a")
            try await bench.store.adopt(file, at: "\(folder)/a/root", as: "\(folder)/layer")
            #expect(!fileExists(file))
            #expect(try await bench.store.layers(at: "\(folder)/a/root") == ["\(folder)/layer"])
            let disk = try await bench.open("a")
            #expect(try await bench.value(disk) == 7)
            try await bench.write(disk, 8)
            #expect(try await bench.value(disk) == 8)
        }
    }

    @Test("a list that is none is said, and a disk without layers has none to share")
    func refused() async throws {
        try await withScratch { folder in
            let bench = try Bench(folder)
            _ = try await bench.disk("a", 1)
            await #expect(throws: CoveyError.self) {
                try await bench.store.share("\(folder)/a/root", with: "\(folder)/b", over: bench.image)
            }
            try writeFileAtomically("\(folder)/a/root.layers", Array("nonsense".utf8))
            let error = await #expect(throws: CoveyError.self) { _ = try await bench.open("a") }
            #expect(error?.code == .corrupt, "\(error as Any)")
        }
    }
}
