internal import CoveyModel
package import CoveyStorage
internal import CoveySystem
internal import Glibc

/// Root disks whose content lies in layers that several of them share: a qcow2 overlay of its own over files that nobody
/// writes to. What stands on what is said by a list beside the disk, `PATH.layers`, and never by a file's own header,
/// which a machine's VMM can write.
struct LayeredDisks: Sendable {
    /// A file of a layered disk.
    struct Layer: Hashable, Sendable {
        /// The whole path.
        var path: String
        /// How the bytes lie in it.
        var format: RootDisk.Format
        /// The path without its extension.
        var name: String { String(path.dropLast(format.rawValue.count + 1)) }
    }

    /// What stands on what: the disk's own overlay first, then the layers. Below the last one lies the image, where that
    /// is a qcow2 file.
    struct Stack: Hashable, Sendable {
        var own: String
        var layers: [Layer]

        /// The text of the list.
        var text: String {
            "\(own)\n" + layers.map { "\($0.format.rawValue) \($0.path)\n" }.joined()
        }

        init(own: String, layers: [Layer]) {
            self.own = own
            self.layers = layers
        }

        /// Reads a list; nil for anything else.
        init?(_ text: String) {
            let lines = text.split(separator: "\n").map { String($0) }
            guard let own = lines.first, own.hasPrefix("/"), lines.count > 1 else { return nil }
            self.own = own
            layers = []
            for line in lines.dropFirst() {
                let words = line.split(separator: " ", maxSplits: 1).map { String($0) }
                guard words.count == 2, let format = RootDisk.Format(rawValue: words[0]), words[1].hasPrefix("/") else {
                    return nil
                }
                layers.append(Layer(path: words[1], format: format))
            }
        }

        /// The disk, over an image.
        func disk(_ image: StoredImage) -> RootDisk {
            let qcow2 = layers.filter { $0.format == .qcow2 }.map(\.path)
            let raw = layers.first { $0.format == .raw }?.path
            return RootDisk(
                strategy: .qcow2, path: own, format: .qcow2, backing: raw ?? image.path, between: qcow2)
        }
    }

    let pool = BlockingPool("covey-disks")

    /// Where a disk's list lies.
    static func list(_ path: String) -> String { "\(path).layers" }

    /// What a disk stands on; nil where it has no layers. Blocks.
    static func stack(_ path: String) throws -> Stack? {
        let list = list(path)
        guard fileExists(list) else { return nil }
        guard let stack = Stack(try readText(list)) else {
            throw CoveyError(.corrupt, "\(list) cannot be read", remedy: "delete the VM and create it again")
        }
        return stack
    }

    /// What a disk stands on; nil where it has no layers.
    func stack(at path: String) async throws -> Stack? {
        try await pool.run { @Sendable () throws -> Stack? in try LayeredDisks.stack(path) }
    }

    /// Removes a layer, whatever its format; idempotent.
    func drop(_ layer: String) async throws {
        try await pool.run { @Sendable () throws in
            for format in [RootDisk.Format.raw, .qcow2] { try removeFile("\(layer).\(format.rawValue)") }
            // What a merge that was cut off has left.
            let made = LayeredDisks.merged("\(layer).\(RootDisk.Format.qcow2.rawValue)")
            for file in [made, "\(made).top"] { try removeFile(file) }
        }
    }

    /// The disk that is there, grown where it is smaller than asked.
    func open(_ path: String, over image: StoredImage, size: ByteCount?) async throws -> RootDisk {
        try await pool.run { @Sendable () throws -> RootDisk in
            guard let stack = try LayeredDisks.stack(path), let below = stack.layers.first else {
                throw DiskSize.otherDisk
            }
            guard let present = try OverlayDisks.present(stack.own, over: below.path, ofAtLeast: image.size) else {
                throw CoveyError(.corrupt, "\(stack.own) is missing", remedy: "delete the VM and create it again")
            }
            if let growth = try DiskSize.growth(from: present.size.bytes, to: size, over: image) {
                try OverlayDisks.grow(stack.own, present, to: growth)
            }
            return stack.disk(image)
        }
    }

    /// Makes a disk's own file a layer. `file` is that file, and `layers` what it stands on.
    func put(_ file: Layer, over layers: [Layer], at path: String, as layer: String, size: ByteCount) async throws {
        try await pool.run { @Sendable () throws in
            let made = "\(layer).\(file.format.rawValue)"
            try removeFile(made)
            // A second name: until the list is there, the disk is what it was.
            try check("link", made) { link(file.path, made) }
            let own = "\(path).\(UInt32.random(in: .min ... .max)).qcow2"
            do {
                let stack = Stack(own: own, layers: [Layer(path: made, format: file.format)] + layers)
                try OverlayDisks.write(
                    Qcow2Overlay(size: size, backing: made, backingFormat: file.format.rawValue), to: own)
                try syncFolder(parentFolder(made))
                try writeFileAtomically(LayeredDisks.list(path), Array(stack.text.utf8))
            } catch {
                try removeFile(own)
                try removeFile(made)
                throw error
            }
            try removeFile(file.path)
        }
    }

    /// Makes a raw file the only layer of a new disk.
    func adopt(_ file: String, at path: String, as layer: String) async throws {
        try await pool.run { @Sendable () throws in
            let made = "\(layer).raw"
            let own = "\(path).\(UInt32.random(in: .min ... .max)).qcow2"
            let size = try FileFacts(file).size
            do {
                try check("rename", made) { rename(file, made) }
                try OverlayDisks.write(Qcow2Overlay(size: ByteCount(size), backing: made), to: own)
                try syncFolder(parentFolder(made))
                let stack = Stack(own: own, layers: [Layer(path: made, format: .raw)])
                try writeFileAtomically(LayeredDisks.list(path), Array(stack.text.utf8))
            } catch {
                try removeFile(own)
                try removeFile(made)
                throw error
            }
        }
    }

    /// Makes an empty overlay over the layers of another disk.
    func share(_ source: String, with path: String, over image: StoredImage) async throws {
        try await pool.run { @Sendable () throws in
            guard let stack = try LayeredDisks.stack(source), let below = stack.layers.first,
                let size = try OverlayDisks.present(stack.own, over: below.path, ofAtLeast: image.size)?.size
            else { throw CoveyError(.conflict, "the disk \(source) has no layers") }
            let own = "\(path).\(UInt32.random(in: .min ... .max)).qcow2"
            do {
                try OverlayDisks.write(
                    Qcow2Overlay(size: size, backing: below.path, backingFormat: below.format.rawValue), to: own)
                let before = try LayeredDisks.stack(path)
                try writeFileAtomically(
                    LayeredDisks.list(path), Array(Stack(own: own, layers: stack.layers).text.utf8))
                if let before { try removeFile(before.own) }
            } catch {
                try removeFile(own)
                throw error
            }
        }
    }

    /// Makes a disk that holds what another one holds, over the same layers.
    func copy(from source: String, to path: String) async throws {
        try await pool.copying { given in
            guard let stack = try LayeredDisks.stack(source) else { return }
            let own = "\(path).\(UInt32.random(in: .min ... .max)).qcow2"
            do {
                try FileCopy.copy(stack.own, to: own) { given.isRaised }
                let before = try LayeredDisks.stack(path)
                try writeFileAtomically(
                    LayeredDisks.list(path), Array(Stack(own: own, layers: stack.layers).text.utf8))
                if let before { try removeFile(before.own) }
            } catch {
                try removeFile(own)
                throw error
            }
        }
    }

    /// Removes a disk, and what was half-made of it; its layers stay. Idempotent.
    func remove(at path: String) async throws {
        try await pool.run { @Sendable () throws in
            let folder = parentFolder(path)
            guard fileExists(folder) else { return }
            try removeFile(LayeredDisks.list(path))
            let begin = "\(path.dropFirst(folder.count + 1))."
            for name in try listFolder(folder) where name.hasPrefix(begin) {
                // A number between the disk's name and the extension: an overlay of a layered disk.
                let number = name.dropFirst(begin.count).prefix { $0.isNumber }
                if !number.isEmpty, name == "\(begin)\(number).qcow2" { try removeFile("\(folder)/\(name)") }
            }
        }
    }
}

extension RootDisks: LayeringDiskStore {
    package func putLayer(at path: String, as layer: String, over image: StoredImage) async throws -> RootDisk {
        let below: [LayeredDisks.Layer]
        let file: LayeredDisks.Layer
        if let stack = try await layered.stack(at: path) {
            (file, below) = (LayeredDisks.Layer(path: stack.own, format: .qcow2), stack.layers)
        } else if fileExists(OverlayDisks.file(path)) {
            (file, below) = (LayeredDisks.Layer(path: OverlayDisks.file(path), format: .qcow2), [])
        } else if fileExists(FileDisks.file(path)) {
            (file, below) = (LayeredDisks.Layer(path: FileDisks.file(path), format: .raw), [])
        } else {
            throw RootDisks.notLayered
        }
        let present = try await create(at: path, over: image, size: nil)
        try await layered.put(file, over: below, at: path, as: layer, size: try await size(of: present, over: image))
        return try await layered.open(path, over: image, size: nil)
    }

    package func checkLayers(at path: String) async throws {
        let files = [LayeredDisks.list(path), OverlayDisks.file(path), FileDisks.file(path)]
        guard files.contains(where: { fileExists($0) }) else { throw RootDisks.notLayered }
    }

    private static var notLayered: CoveyError {
        CoveyError(
            .unsupported, "a device-mapper root disk cannot be shared",
            remedy: "set disk.strategy to qcow2 or reflink, and recreate the VM")
    }

    package func share(_ source: String, with path: String, over image: StoredImage) async throws {
        do { try await layered.share(source, with: path, over: image) } catch {
            throw CoveyError.wrapping(error, "root disk \(path) cannot be created")
        }
    }

    package func adopt(_ file: String, at path: String, as layer: String) async throws {
        do { try await layered.adopt(file, at: path, as: layer) } catch {
            throw CoveyError.wrapping(error, "root disk \(path) cannot be created")
        }
    }

    package func layers(at path: String) async throws -> [String] {
        try await layered.stack(at: path)?.layers.map(\.name) ?? []
    }

    package func dropLayer(_ layer: String) async throws {
        try await layered.drop(layer)
    }

    func size(of disk: RootDisk, over image: StoredImage) async throws -> ByteCount {
        switch disk.format {
        case .raw: return ByteCount(try FileFacts(disk.path).size)
        case .qcow2:
            let below = disk.between.first ?? disk.backing ?? image.path
            guard let size = try OverlayDisks.present(disk.path, over: below, ofAtLeast: image.size)?.size else {
                throw DiskSize.otherDisk
            }
            return size
        }
    }
}
