internal import CCovey
internal import CoveyModel
internal import CoveySystem
package import CoveyVMM
internal import Glibc

extension FirecrackerMachine: TemplateVMM {
    package func save(to file: SharedDescriptor, within limit: Duration) async throws {
        try await saving(within: limit) { [self] files, _ in
            try await pause()
            let written = try await pool.run { try files.offer(file, $0) }
            let devices = try await write(files, to: files.diskPath, within: limit)
            try await pool.run { cancellation in
                try files.collect(written, into: file, cancellation)
                try SavedRun.append(devices, to: file)
                // Each VMM that maps it opens it again as its own user. Only root can enter its directory.
                try check("fchmod", SaveFiles.subject) { fchmod(file.raw, 0o644) }
            }
        }
    }

    /// The next VMM maps the file, which is as fast as handing over the memory.
    package func save(
        to file: SharedDescriptor, devices: SharedDescriptor, within limit: Duration
    ) async throws -> SharedDescriptor? {
        try await save(to: file, within: limit)
        return nil
    }

    package func becomeTemplate(
        devices file: SharedDescriptor, within limit: Duration, calm: @escaping @Sendable () async throws -> Void
    ) async throws -> (memory: SharedDescriptor, isCopy: Bool) {
        let memory = try await saving(within: limit) { [self] files, undo in
            // The guest still runs, since it cannot change the base.
            let written = try await pool.run { files.isDiff ? try files.offerSpare($0) : try files.offer(nil, $0) }
            undo.add { [pool] in _ = try await pool.run { covey_punch_hole(written.raw, 0, 1 << 40) } }
            try await calm()
            try await pause()
            let path = files.isDiff ? FirecrackerPlaces.path(FirecrackerPlaces().spare) : files.diskPath
            let devices = try await write(files, to: path, within: limit)
            return try await pool.run { cancellation in
                try writeAll(file.raw, devices.bytes)
                let size = try files.size(of: written)
                let memory = files.isDiff ? written : try FirecrackerFiles.makeMemory(size)
                if !files.isDiff { try files.collect(written, into: memory, cancellation) }
                try check("fcntl F_ADD_SEALS", SaveFiles.subject) { covey_seal_memory(memory.raw) }
                try check("fchown", SaveFiles.subject) { fchown(memory.raw, geteuid(), getegid()) }
                try check("fchmod", SaveFiles.subject) { fchmod(memory.raw, 0o444) }
                return memory
            }
        }
        return (memory, true)
    }

    package func template() async throws -> TemplateMemory? {
        try await pool.run { [handle] () throws -> TemplateMemory? in
            let number = FirecrackerPlaces().template
            guard try RunNote(of: handle)?.base == number else { return nil }
            var facts = stat()
            try check("stat", SaveFiles.subject) { stat(handle.descriptorPath(number), &facts) }
            return TemplateMemory(
                number: UInt64(facts.st_ino) ^ UInt64(facts.st_dev) << 40, size: ByteCount(Int64(facts.st_blocks) * 512)
            )
        }
    }

    private func saving<T: Sendable>(
        within limit: Duration, _ body: @escaping @Sendable (SaveFiles, UndoList) async throws -> T
    ) async throws -> T {
        guard hasStarted else { throw CoveyError(.conflict, "the VM has not started, so there is nothing to save") }
        do {
            let files = try await pool.run { [handle] in try SaveFiles(handle) }
            return try await UndoList.undoingOnFailure { undo in
                undo.add { [pool] in try await pool.run { try files.clear() } }
                let result = try await withWorkDeadline(limit, "writing the VM's memory") {
                    try await body(files, undo)
                }
                try await pool.run { try files.clear() }
                return result
            }
        } catch let error as SystemError { throw error.coveyError }
    }

    /// Has the paused VMM write its memory to one of its own paths.
    private func write(_ files: SaveFiles, to path: String, within limit: Duration) async throws -> DeviceState {
        let start = wallClockTime()
        do {
            try await api.send(.save(to: path, isDiff: files.isDiff), within: limit)
        } catch let error as CoveyError where error.code == .failure {
            let isFull = try await pool.run { try files.isDiskFull() }
            throw CoveyError(isFull ? .exhausted : .unsupported, "the VM's state cannot be written", cause: error)
        }
        return try await pool.run { try files.devices(savedSince: start) }
    }
}
