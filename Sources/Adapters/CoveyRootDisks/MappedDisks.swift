package import CoveyModel
package import CoveyStorage
internal import CoveySystem
internal import Glibc

/// Root disks as device-mapper snapshots of the image, with what was written in a sparse file of their own.
///
/// The device is found again by its name, which holds the instance and the machine; it and the loop devices below it are
/// gone after a reboot and are made again. What is larger than the image lies in a second file.
/// Source: Linux, `Documentation/admin-guide/device-mapper/snapshot.rst`.
package struct MappedDisks: RootDiskStore {
    private static let sector: Int64 = 512
    /// The unit that is copied on a write: 8 sectors.
    private static let chunk = 8

    private let instance: InstanceID
    private let pool = BlockingPool("covey-disks")

    /// A store of an instance, whose id stands in the names of its devices.
    package init(_ instance: InstanceID) { self.instance = instance }

    package func create(at path: String, over image: StoredImage, size: ByteCount?) async throws -> RootDisk {
        let wanted = try DiskSize(size, over: image)
        return try await pool.run { @Sendable () throws -> RootDisk in
            let files = MappedFiles(path)
            let isNew = try !files.present(over: image)
            if isNew { try files.make(over: image) }
            do {
                let grown = try isNew ? wanted.bytes : files.grown(to: size, over: image)
                let device = try attach(files, image, size: grown)
                var disk = RootDisk(strategy: .deviceMapper, path: device, format: .raw, isDevice: true)
                if fileExists(files.tail) { disk.tail = files.tail }
                return disk
            } catch {
                if isNew { try files.remove() }
                throw error
            }
        }
    }

    package func copy(from source: String, to path: String, over image: StoredImage) async throws {
        try await pool.copying { given in
            let (from, files) = (MappedFiles(source), MappedFiles(path))
            guard try from.present(over: image) else { return }
            try flush(source)
            try files.fill(from: from, over: image) { given.isRaised }
        }
    }

    package func release(at path: String) async throws {
        try await pool.run { @Sendable () throws in
            guard fileExists(MappedFiles(path).changes) else { return }
            try detach(path)
        }
    }

    package func remove(at path: String) async throws {
        try await pool.run { @Sendable () throws in
            let files = MappedFiles(path)
            if fileExists(files.changes) { try detach(path) }
            try files.remove()
        }
    }

    /// `covey-INSTANCE-FOLDER`: a machine's folder is named by its id. Other disks have an id in their own name.
    private func name(_ path: String) -> String {
        let folder = path.split(separator: "/").last { $0 != "root" } ?? "root"
        return "covey-\(instance)-\(folder.prefix(64))"
    }

    /// Writes what the device holds in memory to its files.
    private func flush(_ path: String) throws {
        guard let mapper = try? DeviceMapper(), let device = try mapper.find(name(path)) else { return }
        let opened = try openFile(device, .readOnly)
        try check("fsync", device) { fsync(opened.raw) }
    }

    private func detach(_ path: String) throws {
        let mapper: DeviceMapper
        do throws(CoveyError) {
            mapper = try DeviceMapper()
        } catch {
            // A kernel without it has no device of ours either.
            if error.code == .unsupported { return }
            throw error
        }
        try mapper.remove(name(path))
    }

    /// The device, made where it is not there, and grown where it is smaller.
    private func attach(_ files: MappedFiles, _ image: StoredImage, size: Int64) throws -> String {
        let mapper = try DeviceMapper()
        let name = name(files.path)
        if let device = try mapper.find(name) {
            let present = try blockSize(device)
            if present == size { return device }
            if present > 0 {
                try withTable(try mapper.firstTarget(of: name), files, size: size) { try mapper.reload(name, $0) }
                return device
            }
            // A daemon died before it had loaded the table.
            try mapper.remove(name)
        }
        try files.revalidate()
        let below = try LoopDevice(image.path, readOnly: true)
        let changes = try LoopDevice(files.changes, readOnly: false)
        let snapshot = DeviceMapper.Target(
            sectors: UInt64(image.size.bytes / MappedDisks.sector), type: "snapshot",
            parameters: "\(below.number) \(changes.number) P \(MappedDisks.chunk)")
        return try withTable(snapshot, files, size: size) { try mapper.make(name, $0) }
    }

    /// Adds the part beyond the image, whose loop device lasts only if `load` uses it.
    private func withTable<T>(
        _ snapshot: DeviceMapper.Target, _ files: MappedFiles, size: Int64, _ load: ([DeviceMapper.Target]) throws -> T
    ) throws -> T {
        let rest = size / MappedDisks.sector - Int64(snapshot.sectors)
        guard rest > 0 else { return try load([snapshot]) }
        try files.extend(to: rest * MappedDisks.sector)
        let tail = try LoopDevice(files.tail, readOnly: false)
        let linear = DeviceMapper.Target(sectors: UInt64(rest), type: "linear", parameters: "\(tail.number) 0")
        return try load([snapshot, linear])
    }
}

/// The files of a mapped disk.
struct MappedFiles {
    /// The disk's name.
    let path: String
    /// What was written over the image.
    var changes: String { "\(path).cow" }
    /// What lies behind the image's end.
    var tail: String { "\(path).tail" }
    private var temporary: String { "\(changes).new" }

    init(_ path: String) { self.path = path }

    /// Whether the disk over this image is there. Errors: ``ErrorCode/conflict`` for another one.
    func present(over image: StoredImage) throws -> Bool {
        guard fileExists(changes) else { return false }
        let facts = try FileFacts(changes)
        if facts.kind == .file && facts.size == 0 { return false }
        guard facts.kind == .file, facts.size == capacity(image), try OriginNote(of: changes).names(image) else {
            throw DiskSize.otherDisk
        }
        return true
    }

    /// The size that the disk has, or grows to.
    func grown(to size: ByteCount?, over image: StoredImage) throws -> Int64 {
        let present = image.size.bytes + (fileExists(tail) ? try FileFacts(tail).size : 0)
        return try DiskSize.growth(from: present, to: size, over: image) ?? present
    }

    /// Makes the file of changes, empty: a store of exceptions begins with zeros.
    func make(over image: StoredImage) throws {
        do {
            let file = try openFile(temporary, [.writeOnly, .create, .truncate, .noFollow])
            try check("ftruncate", temporary) { ftruncate(file.raw, off_t(capacity(image))) }
            try check("fsync", temporary) { fsync(file.raw) }
            try file.close()
            try removeFile(tail)
            try OriginNote(of: changes).write(image)
            try check("rename", changes) { rename(temporary, changes) }
            try syncFolder(parentFolder(changes))
        } catch {
            try removeFile(temporary)
            throw error
        }
    }

    /// Makes both files of another disk's.
    func fill(from source: MappedFiles, over image: StoredImage, isCancelled: () -> Bool) throws {
        do {
            try remove()
            if fileExists(source.tail) { try FileCopy.copy(source.tail, to: tail, isCancelled: isCancelled) }
            try FileCopy.copy(source.changes, to: temporary, isCancelled: isCancelled)
            try OriginNote(of: changes).write(image)
            try check("rename", changes) { rename(temporary, changes) }
            try syncFolder(parentFolder(changes))
        } catch {
            try remove()
            throw error
        }
    }

    /// A write that fails, as on a full disk, makes the kernel mark the whole store as invalid. It records nothing from
    /// then on, so the store is as after a power cut, and the mark can be removed. The header begins with a magic number
    /// and that flag. Source: Linux, `drivers/md/dm-snap-persistent.c`.
    func revalidate() throws {
        let file = try openFile(changes, [.readWrite, .noFollow])
        guard try readBytes(file.raw, at: 0, count: 8, changes) == Array("SnAp".utf8) + [0, 0, 0, 0] else { return }
        try writeAll(file.raw, [1], at: 4, changes)
    }

    /// Makes the second file of a size, larger than before.
    func extend(to size: Int64) throws {
        let file = try openFile(tail, [.writeOnly, .create, .noFollow])
        guard try FileFacts(descriptor: file.raw).size != size else { return }
        try check("ftruncate", tail) { ftruncate(file.raw, off_t(size)) }
        try check("fsync", tail) { fsync(file.raw) }
    }

    /// Removes all; idempotent.
    func remove() throws {
        try removeFile(temporary)
        try removeFile(changes)
        try removeFile(tail)
        try OriginNote(of: changes).remove()
    }

    /// Room for every chunk of the image and for the table of exceptions: 16 bytes for each of 4 KiB, and a header.
    private func capacity(_ image: StoredImage) -> Int64 {
        (image.size.bytes + image.size.bytes / 200 + (1 << 20)) / 4096 * 4096
    }
}
