package import CoveyModel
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
            guard let own = lines.first, own.hasPrefix("/"), lines.count > 1, text.hasSuffix("\n") else { return nil }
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

        /// The same files for a list that is in `directory`.
        ///
        /// A list has absolute paths, but the root may have moved since, or the disk's directory may have been renamed.
        /// So each path counts relative to the directory of the overlay, which is always beside the list.
        func located(in directory: String) -> Stack {
            func locate(_ file: String) -> String {
                var recorded = parentFolder(own)
                var actual = directory
                while !file.hasPrefix("\(recorded)/") {
                    guard recorded != "/" else { return file }
                    recorded = parentFolder(recorded)
                    actual = parentFolder(actual)
                }
                return actual + file.dropFirst(recorded.count)
            }
            return Stack(own: locate(own), layers: layers.map { Layer(path: locate($0.path), format: $0.format) })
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
        return stack.located(in: parentFolder(path))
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
            try stack.checkIsWhole(over: image, list: LayeredDisks.list(path))
            if let growth = try DiskSize.growth(from: present.size.bytes, to: size, over: image) {
                try OverlayDisks.grow(stack.own, present, to: growth)
            }
            return stack.disk(image)
        }
    }

    /// Gives a disk a new overlay on some layers. Until the list is replaced, the disk is what it was. Blocks.
    private static func publish(_ path: String, on layers: [Layer], fill: (_ overlay: String) throws -> Void) throws {
        let (own, before) = ("\(path).\(UInt32.random(in: .min ... .max)).qcow2", try stack(path))
        do {
            try fill(own)
            try writeFileAtomically(list(path), Array(Stack(own: own, layers: layers).text.utf8))
        } catch {
            // The list is in place if only its sync has failed.
            if try stack(path)?.own != own { try removeFile(own) }
            throw error
        }
        if let before { try removeFile(before.own) }
    }

    /// Gives a disk an empty overlay on a new layer, which `create` puts in place. Blocks.
    private static func publish(
        _ path: String, size: ByteCount, on new: Layer, over layers: [Layer], create: () throws -> Void
    ) throws {
        try publish(path, on: [new] + layers) { own in
            try removeFile(new.path)
            do {
                try create()
                try OverlayDisks.write(
                    Qcow2Overlay(size: size, backing: new.path, backingFormat: new.format.rawValue), to: own)
                try syncFolder(parentFolder(new.path))
            } catch {
                try removeFile(new.path)
                throw error
            }
        }
    }

    /// Makes a disk's own file a layer. `file` is that file, and `layers` what it stands on.
    func put(_ file: Layer, over layers: [Layer], at path: String, as layer: String, size: ByteCount) async throws {
        try await pool.run { @Sendable () throws in
            let new = Layer(path: "\(layer).\(file.format.rawValue)", format: file.format)
            try Self.publish(path, size: size, on: new, over: layers) {
                try check("link", new.path) { link(file.path, new.path) }
            }
            try removeFile(file.path)
        }
    }

    /// Makes a raw file the only layer of a new disk.
    func adopt(_ file: String, at path: String, as layer: String) async throws {
        try await pool.run { @Sendable () throws in
            let new = Layer(path: "\(layer).raw", format: .raw)
            try Self.publish(path, size: ByteCount(try FileFacts(file).size), on: new, over: []) {
                try check("rename", new.path) { rename(file, new.path) }
            }
        }
    }

    /// See ``LayeringDiskStore/branch(_:to:as:over:)``.
    func branch(_ source: String, to path: String, as layer: String, over image: StoredImage) async throws {
        try await pool.copying { given in
            let stack = try Self.stack(source) ?? Stack(own: OverlayDisks.file(source), layers: [])
            let (new, below) = (Layer(path: "\(layer).qcow2", format: .qcow2), stack.layers.first?.path ?? image.path)
            guard let size = try OverlayDisks.present(stack.own, over: below, ofAtLeast: image.size)?.size else {
                throw DiskSize.otherDisk
            }
            try Self.publish(path, size: size, on: new, over: stack.layers) {
                try FileCopy.copy(stack.own, to: new.path) { given.isRaised }
            }
        }
    }

    /// Makes an empty overlay over the layers of another disk.
    func share(_ source: String, with path: String, over image: StoredImage) async throws {
        try await pool.run { @Sendable () throws in
            guard let stack = try LayeredDisks.stack(source), let below = stack.layers.first,
                let size = try OverlayDisks.present(stack.own, over: below.path, ofAtLeast: image.size)?.size
            else { throw CoveyError(.conflict, "the disk \(source) has no layers") }
            let overlay = Qcow2Overlay(size: size, backing: below.path, backingFormat: below.format.rawValue)
            try Self.publish(path, on: stack.layers) { try OverlayDisks.write(overlay, to: $0) }
        }
    }

    /// Makes a disk that holds what another one holds, over the same layers.
    func copy(from source: String, to path: String) async throws {
        try await pool.copying { given in
            guard let stack = try LayeredDisks.stack(source) else { return }
            try Self.publish(path, on: stack.layers) { try FileCopy.copy(stack.own, to: $0) { given.isRaised } }
        }
    }

    /// Removes a disk, and what was half-made of it; its layers stay. Idempotent.
    func remove(at path: String) async throws {
        try await pool.run { @Sendable () throws in
            guard fileExists(parentFolder(path)) else { return }
            try removeFile(LayeredDisks.list(path))
            for overlay in try LayeredDisks.overlays(of: path) { try removeFile(overlay) }
        }
    }

    /// The files `PATH.NUMBER.qcow2`: a layered disk's overlay, and those that an interrupted change has left. Blocks.
    static func overlays(of path: String) throws -> [String] {
        let directory = parentFolder(path)
        guard fileExists(directory) else { return [] }
        let prefix = "\(path.dropFirst(directory.count + 1))."
        return try listFolder(directory).compactMap { name in
            let number = name.dropFirst(prefix.count).prefix { $0.isNumber }
            return !number.isEmpty && name == "\(prefix)\(number).qcow2" ? "\(directory)/\(name)" : nil
        }
    }
}

extension RootDisks: LayeringDiskStore, LayerRemover {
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

    package func overlaySize(at path: String) async throws -> ByteCount? {
        let overlay = try await layered.stack(at: path)?.own ?? OverlayDisks.file(path)
        return fileExists(overlay) ? ByteCount(try FileFacts(overlay).allocated) : nil
    }

    package func branch(_ source: String, to path: String, as layer: String, over image: StoredImage) async throws {
        try await layered.branch(source, to: path, as: layer, over: image)
    }

    package func canLayer(at path: String, for driver: DriverName) async throws -> Bool {
        isQcow2(path) || driver == .qemu && fileExists(FileDisks.file(path))
    }

    private func isQcow2(_ path: String) -> Bool {
        fileExists(LayeredDisks.list(path)) || fileExists(OverlayDisks.file(path))
    }

    private static var notLayered: CoveyError {
        CoveyError(.unsupported, "a device-mapper root disk cannot have layers")
    }

    package func share(_ source: String, with path: String, over image: StoredImage) async throws {
        do {
            if isQcow2(source) {
                try await layered.share(source, with: path, over: image)
            } else {
                try await replace(at: path, byCopyOf: source, over: image)
            }
        } catch {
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
