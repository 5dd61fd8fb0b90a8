internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Crypto
internal import Glibc

/// The folder that holds a run's memory while the machine does not run: the state, the tools disk that the guest has
/// mounted, and the record of what the run was begun with.
struct KeptMemory: Sendable {
    private static let sparsePrefix = "pages-xxh64:"

    /// The folder; it is there as a whole or not at all.
    let folder: String
    /// Whether it outlives its host.
    var isDurable = true

    /// Guest memory and devices, in the VMM's own form.
    var state: String { "\(folder)/state" }
    /// The devices alone, for those that share the memory; made of ``state`` when one is to.
    var devices: String { "\(folder)/devices" }
    private var record: String { "\(folder)/run.json" }
    private var tools: String { "\(folder)/tools" }
    private var staging: String { "\(folder).new" }

    /// Makes an empty folder for what is to be there, beside what is there; what was half-made before is removed. Blocks.
    func stage() throws -> String {
        try removeTree(staging)
        try makeFolder(staging)
        return staging
    }

    /// Makes an empty file for the state in ``stage()``. Blocks.
    func begin() throws -> SharedDescriptor {
        let folder = try stage()
        return SharedDescriptor(try openFile("\(folder)/state", [.readWrite, .create, .exclusive]))
    }

    /// Makes what was written durable, and puts it in its place. Blocks. Returns the state's size.
    ///
    /// - Parameter boot: The host's boot, where somebody stands still for it: ``secure(boot:_:)`` makes it durable later.
    func finish(
        _ file: SharedDescriptor, _ run: RunRecord, boot: String? = nil, _ cancellation: Cancellation
    ) throws -> ByteCount {
        var run = run
        run.boot = boot
        if boot == nil {
            if isDurable { try check("fsync", "\(staging)/state") { fsync(file.raw) } }
            // A disk may take longer than anybody waits for it.
            try cancellation.check()
            (run.size, run.digest) = try Self.digest(of: "\(staging)/state", isSparse: run.isSparse, cancellation)
        } else {
            run.size = try FileFacts(descriptor: file.raw).size
        }
        try Self.share(run.tools, as: "\(staging)/tools")
        try cancellation.check()
        try publish(run)
        return try diskSpace()
    }

    /// What the state takes on disk. Blocks.
    func diskSpace() throws -> ByteCount {
        let facts = try FileFacts(state)
        return ByteCount(min(facts.size, facts.allocated))
    }

    /// Puts state and tools disk of ``stage()`` in their place, with what the run was begun with. Blocks.
    func publish(_ run: RunRecord) throws {
        var run = run
        run.tools = tools
        try run.write(to: "\(staging)/run.json")
        if isDurable { try syncFolder(staging) }
        try removeTree(folder)
        try check("rename", folder) { rename(staging, folder) }
        if isDurable { try syncFolder(parentFolder(folder)) }
    }

    /// Makes durable what was put in its place while somebody stood still. Blocks; idempotent.
    /// Errors: ``ErrorCode/corrupt`` where the host has booted since.
    func secure(boot: String, _ cancellation: Cancellation) throws {
        var run = try readRecord()
        guard let written = run.boot else { return }
        guard written == boot else { throw Self.lost }
        let file = try openFile(state, .readOnly)
        try check("fsync", state) { fsync(file.raw) }
        try cancellation.check()
        (run.size, run.digest) = try Self.digest(of: state, isSparse: run.isSparse, cancellation)
        run.boot = nil
        try run.write(to: record)
    }

    private static var lost: CoveyError {
        CoveyError(.corrupt, "the host went down before the VM's memory was synced to disk")
    }

    /// Puts the same files into another place, which is replaced as a whole. Blocks. Returns what the run was begun with.
    func share(with other: KeptMemory) throws -> RunRecord? {
        try other.remove()
        try makeFolder(other.staging)
        for (file, copy) in [(state, "state"), (record, "run.json"), (tools, "tools")] {
            try Self.share(file, as: "\(other.staging)/\(copy)")
        }
        try syncFolder(other.staging)
        try check("rename", other.folder) { rename(other.staging, other.folder) }
        try syncFolder(parentFolder(other.folder))
        return try RunRecord.read(record)
    }

    /// What the run was begun with. Blocks. Errors: ``ErrorCode/corrupt`` where that is missing.
    func readRecord() throws -> RunRecord {
        guard let run = try RunRecord.read(record) else {
            throw CoveyError(.corrupt, "\(folder) has no run record")
        }
        return run
    }

    /// What the run was begun with, once the state was found to be whole. Blocks.
    /// Errors: ``ErrorCode/corrupt`` where anything is missing or has changed.
    ///
    /// - Parameter boot: The host's, for what need not outlive it.
    func read(_ cancellation: Cancellation, boot: String? = nil) throws -> RunRecord {
        let run = try readRecord()
        guard fileExists(tools) else { throw CoveyError(.corrupt, "\(tools) is missing") }
        guard fileExists(state) else { throw CoveyError(.corrupt, "\(state) is missing") }
        let isWhole: Bool
        if let written = run.boot {
            guard written == boot else { throw Self.lost }
            isWhole = try FileFacts(state).size == run.size
        } else {
            let isSparse = run.digest?.hasPrefix(Self.sparsePrefix) == true
            isWhole = try Self.digest(of: state, isSparse: isSparse, cancellation) == (run.size ?? -1, run.digest ?? "")
        }
        guard isWhole else { throw CoveyError(.corrupt, "\(state) is truncated or modified") }
        return run
    }

    /// Puts the tools disk where the machine's next runs find it. Blocks.
    func keepTools(at path: String) throws {
        let temporary = "\(path).new"
        try removeFile(temporary)
        try Self.share(tools, as: temporary)
        try check("rename", path) { rename(temporary, path) }
    }

    /// Removes it, with what was half-made of it. Blocks; idempotent.
    func remove() throws {
        try removeTree(staging)
        guard fileExists(folder) else { return }
        // Out of its place as a whole first, so that no part of it is ever taken for it.
        try check("rename", folder) { rename(folder, staging) }
        try removeTree(staging)
    }

    /// Gives a file another name, or copies it where that cannot be.
    private static func share(_ path: String, as other: String) throws {
        if link(path, other) == 0 { return }
        guard errno == EXDEV || errno == EMLINK || errno == EPERM else { throw SystemError("link", path) }
        let source = try openFile(path, .readOnly)
        let copy = try openFile(other, [.writeOnly, .create, .exclusive])
        while let bytes = try readSome(source.raw, limit: 1 << 20), !bytes.isEmpty { try writeAll(copy.raw, bytes) }
        try check("fsync", other) { fsync(copy.raw) }
    }

    private static func digest(of path: String, isSparse: Bool, _ cancellation: Cancellation) throws -> (Int64, String)
    {
        let file = try openFile(path, .readOnly)
        if isSparse {
            let sum = try SparseFile.checksum(of: file.raw, cancellation)
            return (try FileFacts(descriptor: file.raw).size, sparsePrefix + String(sum, radix: 16))
        }
        var (hash, size) = (SHA256(), Int64(0))
        while let bytes = try readSome(file.raw, limit: 1 << 20), !bytes.isEmpty {
            try cancellation.check()
            hash.update(data: bytes)
            size += Int64(bytes.count)
        }
        return (size, hash.text)
    }
}

extension SHA256 {
    /// The digest of what it was given, in hex.
    var text: String { finalize().hexadecimal }
}

/// What a start goes on with instead of a boot.
struct KeptRun: Sendable {
    /// Where it lies.
    var kept: KeptMemory
    /// What its run was begun with.
    var record: RunRecord
    /// The devices, and where nothing else has it the memory.
    var state: String
    /// The memory; nil where it lies with the devices.
    var memory: SharedDescriptor?
    /// The template that it is; nil where the machine was suspended.
    var template: TemplateID?

    init(
        _ kept: KeptMemory, _ record: RunRecord, _ memory: SharedDescriptor? = nil, state: String? = nil,
        template: TemplateID? = nil
    ) {
        self.kept = kept
        self.record = record
        self.state = state ?? kept.state
        self.memory = memory
        self.template = template
    }
}
