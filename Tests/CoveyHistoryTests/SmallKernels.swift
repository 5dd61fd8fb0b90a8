import CoveyArtifacts
import CoveyModel
import CoveyStorage
import CoveySystem
import Glibc

/// The real kernel store, with kernels of empty files that need no build.
struct SmallKernels: KernelLibrary, KernelRemover {
    private static let digest = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"

    let store: KernelStore
    let root: String

    func importKernel(_ id: KernelID, from source: KernelSource, progress: @escaping ProgressHandler) throws
        -> StoredKernel
    {
        if fileExists("\(root)/\(id)") { return try kernel(id) }
        let staging = "\(root)/.new-\(id)"
        try makeFolder(staging)
        var manifest = #"{"version":1,"release":"6.1.0","payload":"none","modules":0,"agent":"""#
        for name in ["elf", "initramfs", "tools"] {
            try writeFileAtomically("\(staging)/\(name)", [])
            manifest += #","\#(name)":{"name":"\#(name)","size":0,"digest":"\#(Self.digest)"}"#
        }
        try writeFileAtomically("\(staging)/manifest.json", Array("\(manifest)}".utf8))
        try check("rename", staging) { rename(staging, "\(root)/\(id)") }
        return try kernel(id)
    }

    func kernel(_ id: KernelID) throws -> StoredKernel {
        let path = "\(root)/\(id)"
        guard fileExists(path) else { throw CoveyError.notFound("kernel", id.description) }
        return StoredKernel(
            release: "6.1.0", digest: Self.digest, payload: "none", modules: 0,
            drivers: [KernelDriver(name: "virtio_pci", presence: .module)], elf: "\(path)/elf",
            initramfs: "\(path)/initramfs", tools: "\(path)/tools", allocated: ByteCount(4096))
    }

    func kernelPaths() async throws -> [KernelID: String] { try await store.kernelPaths() }

    func remove(_ id: KernelID) async throws { try await store.remove(id) }

    func sweep(keeping: Set<KernelID>) async throws -> [String] { try await store.sweep(keeping: keeping) }
}
