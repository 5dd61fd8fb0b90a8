import CoveyModel
import CoveyStorage
import CoveySystem
import Testing

@testable import CoveyArtifacts

/// A local apt repository with a kernel in the packages of Debian 13's backports.
private struct SplitRepository {
    static let release = "7.1.3+deb13-cloud-amd64"
    static let tree = "usr/lib/modules/\(release)"
    private static let version = "7.1.3-1~bpo13+1"

    let directory: String
    private var index = ""

    /// - Parameter bootImage: The kernel's path in `linux-binary`.
    init(in directory: String, bootImage: String = "\(tree)/vmlinuz") async throws {
        self.directory = directory
        let release = Self.release
        let builtIn = ["virtio_mmio", "virtio_blk", "virtio_console", "ext4"].map { "kernel/\($0).ko\n" }.joined()
        try await add("linux-image-cloud-amd64", depends: ["linux-base-cloud-amd64", "linux-image-\(release)"])
        try await add(
            "linux-image-\(release)",
            depends: ["dracut | initramfs-tools"] + ["base", "binary", "modules"].map { "linux-\($0)-\(release)" })
        try await add("linux-binary-\(release)", files: [bootImage: try FakeKernel(release: release).bootImage(.zstd)])
        try await add("linux-modules-\(release)", files: ["\(Self.tree)/kernel/unused": [1]])
        try await add(
            "linux-base-\(release)",
            files: [
                "\(Self.tree)/modules.builtin": Array(builtIn.utf8),
                "\(Self.tree)/modules.order": Array("kernel/unused\n".utf8),
            ])
        try writeFileAtomically("\(directory)/Packages", Array(index.utf8))
    }

    private mutating func add(_ name: String, depends: [String] = [], files: [String: [UInt8]] = [:]) async throws {
        var control = "Package: \(name)\nVersion: \(Self.version)\nArchitecture: amd64\n"
        control += "Maintainer: nobody\nDescription: test\n"
        if !depends.isEmpty {
            control += "Depends: \(depends.map { "\($0) (= \(Self.version))" }.joined(separator: ", "))\n"
        }
        let root = "\(directory)/\(name)"
        for (path, content) in Array(files) + [("DEBIAN/control", Array(control.utf8))] {
            try makeFolder(parentFolder("\(root)/\(path)"), mode: 0o755)
            try writeFileAtomically("\(root)/\(path)", content, mode: 0o644)
        }
        let file = "\(root).deb"
        try await Tool(name: "dpkg-deb", package: "dpkg").run(["-Znone", "-b", root, file], limit: .seconds(60))
        let digest = try Digest.file(file, Cancellation()).dropFirst("sha256:".count)
        index += "\(control)Filename: \(name).deb\nSize: \(try readFile(file).count)\nSHA256: \(digest)\n\n"
    }

    /// Imports some of the packages, which the client sends as one archive.
    func importFiles(_ kinds: [String], into store: KernelStore) async throws -> StoredKernel {
        let archive = "\(directory)/packages.tar"
        try await Tool(name: "tar", package: "tar").run(
            ["-cf", archive] + kinds.map { "linux-\($0)-\(Self.release).deb" }, in: directory, limit: .seconds(60))
        return try await store.importKernel(newID(), from: .file(path: archive, modules: nil)) { _, _, _, _ in }
    }
}

@Suite("Kernels that are split into several packages", .timeLimit(.minutes(10)))
struct SplitKernelTests {
    private static let release = SplitRepository.release

    private func store(in directory: String) -> KernelStore {
        KernelStore(root: "\(directory)/kernels", agent: "/bin/busybox")
    }

    @Test("an empty linux-image package is fetched and unpacked with the packages that hold its files")
    func fetched() async throws {
        try await withScratch { scratch in
            let repository = try await SplitRepository(in: "\(scratch)/repository")
            let archive = try await DebianArchive.isolated(
                in: "\(scratch)/apt", mirror: "copy:\(repository.directory)", pool: BlockingPool())
            try writeFileAtomically(
                "\(scratch)/apt/sources.list", Array("deb [trusted=yes] copy:\(repository.directory) ./\n".utf8))
            let staging = "\(scratch)/staging"
            try makeFolder(staging)
            let files = try await DebianKernelPackage.download(into: staging, from: archive)
            let store = store(in: scratch)
            let kernel = try await store.pool.run {
                try store.unpack(files.image, parts: files.parts, modules: nil, staging: staging, $0)
            }
            #expect(kernel.release == Self.release)
            #expect(try listFolder(staging) == ["root", "vmlinux"])
            let tree = try listFolder("\(staging)/root/modules/\(Self.release)")
            #expect(tree == ["kernel", "modules.builtin", "modules.order"])
        }
    }

    @Test(
        "the packages are imported as files, wherever the boot image is",
        arguments: [
            "boot/vmlinuz-\(release)", "\(SplitRepository.tree)/vmlinuz", "\(SplitRepository.tree)/vmlinuz.unsigned",
        ])
    func files(_ bootImage: String) async throws {
        try await withScratch { scratch in
            let repository = try await SplitRepository(in: "\(scratch)/repository", bootImage: bootImage)
            let kernel = try await repository.importFiles(["base", "binary", "modules"], into: store(in: scratch))
            #expect(kernel.release == Self.release)
            #expect(kernel.boots == ["qemu"])
            #expect(kernel.drivers?.first { $0.name == "ext4" }?.presence == .builtIn)
        }
    }

    @Test("an incomplete set of packages is refused with the names of the missing ones")
    func incomplete() async throws {
        try await withScratch { scratch in
            let repository = try await SplitRepository(in: "\(scratch)/repository")
            let base = "linux-base-\(Self.release)"
            let modules = "linux-modules-\(Self.release)"
            for (kinds, remedy) in [
                (["image"], "linux-binary"), (["binary"], "add \(modules) and \(base) to"),
                (["binary", "modules"], "add \(base) to"), (["binary", "base"], "add \(modules) to"),
            ] {
                let error = await failure { _ = try await repository.importFiles(kinds, into: store(in: scratch)) }
                #expect(error?.code == .invalid)
                #expect(error?.remedy?.contains(remedy) == true, "\(kinds): \(error?.everything ?? "")")
                try expectEmpty("\(scratch)/kernels")
            }
        }
    }
}
