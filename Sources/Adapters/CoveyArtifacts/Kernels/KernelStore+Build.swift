internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import Glibc

extension KernelStore {
    private static let kernelName = "vmlinux"
    private static let toolsUUID = "636f7665-792d-746f-6f6c-730000000001"

    /// Makes a kernel's files in a staging folder.
    func build(
        in staging: String, from source: KernelSource, agent: GuestAgent, _ progress: @escaping ProgressHandler
    ) async throws -> KernelManifest {
        let file: String
        var parts: [String] = []
        var tree: String?
        var archive = DebianArchive.host
        switch source {
        case .debian:
            progress("package", nil, nil, nil)
            if try await !DebianArchive.isConfiguredOnHost(pool) {
                archive = try await .isolated(in: "\(staging)/apt", mirror: mirror, pool: pool)
            }
            (file, parts) = try await DebianKernelPackage.download(into: staging, from: archive)
        case .file(let path, let modules):
            file = path
            tree = modules
        }
        progress("kernel", nil, nil, nil)
        // A backup has a kernel's modules as its tools disk.
        let toolsDisk = try await pool.run { [tree] _ in try tree.flatMap { try Self.isFileSystem($0) ? $0 : nil } }
        if let toolsDisk { try await extract(toolsDisk, in: staging) }
        let moduleTree = toolsDisk == nil ? tree : nil
        let target = "\(staging)/\(KernelStore.kernelName)"
        let kernel = try await pool.run { [parts] cancellation in
            try unpack(file, parts: parts, modules: moduleTree, staging: staging, cancellation)
        }
        progress("modules", nil, nil, nil)
        try await index(kernel.release, in: staging)
        progress("tools", nil, nil, nil)
        // A file is imported without the network.
        let programs = ShellPrograms(folder: "\(staging)/root")
        let isDebian = if case .debian = source { true } else { false }
        let isHosts = try await pool.run { try toolsDisk == nil && programs.takeFromHost($0) }
        if !isHosts, isDebian { try await programs.fetch(from: archive, in: "\(staging)/packages", pool: pool) }
        try await pool.run { _ in try removeTree("\(staging)/apt") }
        let size = try await pool.run { _ in try FileFacts(target).size }
        return try await derive(
            KernelManifest(
                version: KernelManifest.currentVersion, release: kernel.release, payload: kernel.payload, modules: 0,
                elf: .init(name: KernelStore.kernelName, size: size, digest: kernel.digest),
                initramfs: .init(name: "", size: 0, digest: ""), tools: .init(name: "", size: 0, digest: ""), agent: ""),
            in: staging, agent: agent)
    }

    /// Makes initramfs and tools disk of a stored kernel anew: the module tree comes from the present tools disk.
    func rebuild(
        _ manifest: KernelManifest, in folder: String, staging: String, agent: GuestAgent
    ) async throws -> KernelManifest {
        let tools = "\(folder)/\(manifest.tools.name)"
        try await pool.run { _ in
            guard try Digest.file(tools, Cancellation()) == manifest.tools.digest else {
                throw CoveyError(
                    .corrupt, "the tools disk of kernel \(manifest.release) is damaged",
                    remedy: "remove the kernel and import it again")
            }
        }
        try await extract(tools, in: staging)
        let changed = try await derive(manifest, in: staging, agent: agent)
        guard changed.modules == manifest.modules else {
            throw CoveyError(.failure, "the module tree of kernel \(manifest.release) could not be read back")
        }
        return changed
    }

    /// Blocks.
    private static func isFileSystem(_ path: String) throws -> Bool {
        guard try FileFacts(path).kind == .file else { return false }
        let file = try openFile(path, .readOnly)
        let head = try readBytes(file.raw, at: 0, count: Ext4Superblock.needed, path)
        return head.withUnsafeBytes { !$0.holds(Array("ustar".utf8), at: 257) && Ext4Superblock.recognises($0) }
    }

    /// Copies the modules and the SSH server of a tools disk to `root/` in the staging directory.
    private func extract(_ tools: String, in staging: String) async throws {
        let dump = "\(staging)/dump"
        try await pool.run { _ in
            try makeFolder("\(staging)/root/tools", mode: 0o755)
            try makeFolder(dump)
        }
        let sandbox = Sandbox(readable: ["/disk": tools], writable: ["/dump": dump], ignoresModes: true)
        // If the disk lacks a directory, debugfs says so on standard error alone.
        let names = ["modules", "ssh"]
        for name in names {
            try await Tool.debugfs.run(["-R", "rdump /\(name) /dump", "/disk"], sandbox: sandbox, limit: .seconds(120))
        }
        try await pool.run { cancellation in
            // The copy belongs to root, and has no links that could lead out of it.
            let source = ModuleSource(modules: dump, kernel: nil, subject: "the tools disk", cancellation: cancellation)
            for name in names { try source.copy("\(dump)/\(name)", to: "\(staging)/root/\(name)") }
            try removeTree(dump)
            try ShellPrograms(folder: "\(staging)/root").settle()
        }
    }

    /// Unpacks the kernel and its modules into the staging directory. Blocks.
    ///
    /// - Parameter parts: The packages that the package `file` is split into.
    func unpack(
        _ file: String, parts: [String], modules: String?, staging: String, _ cancellation: Cancellation
    ) throws -> UnpackedKernel {
        let subject = file.split(separator: "/").last.map(String.init) ?? file
        let image = "\(staging)/vmlinuz"
        let target = "\(staging)/\(KernelStore.kernelName)"
        let tree = "\(staging)/root/modules"
        try makeFolder("\(staging)/root/tools", mode: 0o755)
        try makeFolder(tree, mode: 0o755)
        let source = ModuleSource(modules: tree, kernel: image, subject: subject, cancellation: cancellation)
        let isPackage: Bool
        var isFromDebs = false
        switch try KernelFile.recognise(file, subject: subject) {
        case .package:
            isPackage = true
            isFromDebs = true
            try source.unpackPackages([file] + parts)
        case .archive:
            isPackage = true
            isFromDebs = try source.unpackCollection(file)
        case .bootImage, .elf: isPackage = false
        }
        let kernel = try KernelFile.unpack(isPackage ? image : file, to: target, subject: subject, cancellation)
        try letMachinesRead(target)
        if isPackage {
            try removeFile(image)
            for path in [file] + parts where path.hasPrefix(staging) { try removeFile(path) }
        }
        if let modules {
            let source = ModuleSource(
                modules: tree, kernel: nil, subject: "the module tree", cancellation: cancellation)
            try source.take(from: modules, release: kernel.release)
        }
        for name in try listFolder(tree) where name != kernel.release { try removeTree("\(tree)/\(name)") }
        if !fileExists("\(tree)/\(kernel.release)") {
            // Ubuntu's kernels and their modules are in packages of their own.
            guard !isPackage else {
                throw CoveyError(
                    .invalid, "\(subject) contains no modules for kernel \(kernel.release)",
                    remedy: "import it with the package that has them: covey kernel import \(subject) "
                        + "linux-modules-\(kernel.release)….deb")
            }
            guard modules == nil else {
                throw CoveyError(
                    .invalid, "the module tree has no modules for kernel \(kernel.release)",
                    remedy: "pass this kernel's lib/modules/\(kernel.release) directory")
            }
            try makeFolder("\(tree)/\(kernel.release)", mode: 0o755)
        }
        if isFromDebs, modules == nil { try requireAllParts(in: tree, release: kernel.release, subject: subject) }
        return kernel
    }

    /// Refuses an incomplete set of split packages, whose kernel would seem to lack drivers or to need none. Blocks.
    private func requireAllParts(in modules: String, release: String, subject: String) throws {
        let tree = "\(modules)/\(release)"
        var missing: [String] = []
        let listsNoModules = try fileExists("\(tree)/modules.order") && FileFacts("\(tree)/modules.order").size == 0
        if !fileExists("\(tree)/kernel"), !listsNoModules { missing.append("linux-modules-\(release)") }
        if !fileExists("\(tree)/modules.builtin") { missing.append("linux-base-\(release)") }
        guard !missing.isEmpty else { return }
        throw CoveyError(
            .invalid, "\(subject) contains only a part of kernel \(release)",
            remedy: "add \(missing.joined(separator: " and ")) to the packages that you import")
    }

    /// A VMM opens kernel and initramfs once more as its own user; the folders above let nobody else in.
    private func letMachinesRead(_ path: String) throws(SystemError) { try check("chmod", path) { chmod(path, 0o644) } }

    /// Lets depmod write the indexes that the initramfs and the guest's modprobe need.
    ///
    /// depmod cannot write to the module tree. It works in a directory of links to it, and only regular index files are
    /// taken from there.
    private func index(_ release: String, in staging: String) async throws {
        let tree = "\(staging)/root/modules/\(release)"
        let work = "\(staging)/indexes"
        try await pool.run { _ in
            try makeFolder(work, mode: 0o755)
            for name in try listFolder(tree) {
                try check("symlink", name) { symlink("/tree/\(name)", "\(work)/\(name)") }
            }
        }
        // A kmod looks for modules in the one or the other.
        let places = ["/base/lib/modules/\(release)": work, "/base/usr/lib/modules/\(release)": work]
        try await Tool.depmod.run(
            ["-b", "/base", release], sandbox: Sandbox(readable: ["/tree": tree], writable: places, ignoresModes: true),
            limit: .seconds(120))
        try await pool.run { _ in
            for name in try listFolder(work) where name.hasPrefix("modules.") {
                guard try FileFacts("\(work)/\(name)").kind == .file else { continue }
                let index = try openFile("\(tree)/\(name)", [.writeOnly, .create, .truncate, .noFollow], mode: 0o644)
                try writeAll(index.raw, try readFile("\(work)/\(name)"))
            }
            try removeTree(work)
        }
    }

    /// Makes initramfs and tools disk from `root/` in the staging folder, and removes that.
    private func derive(
        _ manifest: KernelManifest, in staging: String, agent: GuestAgent
    ) async throws -> KernelManifest {
        let tag = String(agent.digest.suffix(16))
        let root = "\(staging)/root"
        var manifest = manifest
        let release = manifest.release
        manifest.agent = agent.digest
        manifest.initramfs.name = "initramfs-\(tag)"
        manifest.tools.name = "tools-\(tag).ext4"
        let initramfs = "\(staging)/\(manifest.initramfs.name)"
        let tools = "\(staging)/\(manifest.tools.name)"
        let (count, abilities, content) = try await pool.run { cancellation in
            let folder = "\(root)/modules/\(release)"
            let tree = try ModuleTree(folder, release: release)
            // A kernel that came without any tree has everything built in, or its user knows why not.
            let bare = tree.count == 0 && !fileExists("\(folder)/modules.order")
            let abilities = KernelAbilities(tree: tree, isBare: bare)
            let bytes = try Initramfs.bytes(agent: agent.bytes, modules: bare ? nil : tree)
            let file = try openFile(initramfs, [.writeOnly, .create, .exclusive])
            try bytes.withUnsafeBytes { try writeAll(file.raw, $0, initramfs) }
            try letMachinesRead(initramfs)
            try ToolPrograms(folder: root).fill()
            try ShellPrograms(folder: root).linkShell()
            return (tree.count, abilities, try Ext4Builder.measure(root, cancellation))
        }
        manifest.modules = count
        manifest.drivers = abilities.drivers
        manifest.boots = abilities.boots
        let builder = Ext4Builder(label: "covey-tools", uuid: KernelStore.toolsUUID, readOnly: true)
        try await builder.make(
            tools, from: root, size: Ext4Builder.tightSize(of: content), inodes: content.inodes + 64, pool: pool)
        let result = manifest
        return try await pool.run { cancellation in
            var manifest = result
            try removeTree(root)
            manifest.initramfs.size = try FileFacts(initramfs).size
            manifest.initramfs.digest = try Digest.file(initramfs, cancellation)
            manifest.tools.size = try FileFacts(tools).size
            manifest.tools.digest = try Digest.file(tools, cancellation)
            return manifest
        }
    }
}
