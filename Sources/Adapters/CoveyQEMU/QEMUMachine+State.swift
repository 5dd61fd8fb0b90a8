internal import CCovey
internal import CoveyModel
internal import CoveySystem
package import CoveyVMM
internal import Glibc

extension QEMUMachine: TemplateVMM {
    package func save(to file: SharedDescriptor, within limit: Duration) async throws {
        _ = try await write(to: file, devices: nil, within: limit)
    }

    package func save(
        to file: SharedDescriptor, devices: SharedDescriptor, within limit: Duration
    ) async throws -> SharedDescriptor? {
        let memory = try await write(to: file, devices: devices, within: limit)
        // What is sealed cannot be mapped once more to go on in it.
        return memory.isSealed ? nil : memory.file
    }

    private func write(
        to file: SharedDescriptor, devices own: SharedDescriptor?, within limit: Duration
    ) async throws -> GuestMemory {
        try await withWorkDeadline(limit, "writing the VM's memory") { [self] in
            let memory = try await guestMemory()
            let devices = try await stop()
            return try await pool.run { cancellation in
                do {
                    try StateWriter.write(memory, devices, to: file, cancellation)
                    if let own { try DeviceState.write(devices, to: own) }
                } catch let error as SystemError {
                    throw error.coveyError
                }
                return memory
            }
        }
    }

    package func becomeTemplate(
        devices file: SharedDescriptor, within limit: Duration, calm: @escaping @Sendable () async throws -> Void
    ) async throws -> (memory: SharedDescriptor, isCopy: Bool) {
        let process = handle.process.pid
        return try await withWorkDeadline(limit, "sharing the VM's memory") { [self] in
            let memory = try await guestMemory()
            let copy = memory.isPrivate ? try await pool.run { try MemoryCopy(of: memory, process: process, $0) } : nil
            try await calm()
            let devices = try await stop()
            return try await pool.run { cancellation in
                try copy?.takeChanges(cancellation)
                try DeviceState.write(devices, to: file)
                let template = copy?.memory ?? memory.file
                try template.seal(GuestMemory.subject)
                return (template, copy != nil)
            }
        }
    }

    /// Stops the CPUs, flushes the disks, and writes the devices. Disks are given up, so that others can have them before
    /// this process has ended; a paused VM's may have been given up already, and QEMU aborts if that is repeated.
    private func stop() async throws -> [UInt8] {
        let runs = try await status() == "running"
        try await client.execute("stop")
        try await DiskFlush(client: client).guestDisks()
        return try await client.devices(pool, givesUpDisks: runs)
    }

    func guestMemory() async throws -> GuestMemory {
        let (path, process) = (memoryPath, handle.process.pid)
        return try await pool.run { try GuestMemory(path, of: process) }
    }
}

extension QMPClient {
    /// Whether migrations leave out memory that is shared: it stays where it is.
    func leaveMemoryOut(_ isLeftOut: Bool) async throws {
        try await setCapabilities(["x-ignore-shared"], to: isLeftOut)
    }

    func setCapabilities(_ names: [String], to state: Bool) async throws {
        let capabilities = names.map { JSONValue.object(["capability": .string($0), "state": .bool(state)]) }
        try await execute("migrate-set-capabilities", .object(["capabilities": .array(capabilities)]))
    }

    /// What the devices have to say, whose CPUs stand still. A migration would write memory too, all that is mapped.
    /// Source: QEMU, qapi/migration.json (`xen-save-devices-state`, which needs no Xen).
    func devices(_ pool: BlockingPool, givesUpDisks: Bool) async throws -> [UInt8] {
        let name = "covey-devices"
        let (file, writer) = try await pool.run {
            let file = SharedDescriptor(
                FileDescriptor(owning: try check("memfd_create", name) { covey_memfd_create(name) }))
            // Of a descriptor's set QEMU takes what was opened for just what it does.
            return (file, SharedDescriptor(try openFile("/proc/self/fd/\(file.raw)", .writeOnly)))
        }
        let set = try await addDescriptorSet(writer)
        let saved: Result<Void, any Error>
        do {
            let arguments: JSONValue = .object([
                "filename": .string("/dev/fdset/\(set)"), "live": .bool(givesUpDisks),
            ])
            try await execute("xen-save-devices-state", arguments, within: .seconds(30))
            saved = .success(())
        } catch { saved = .failure(error) }
        // In a task of its own, awaited here, since the caller's may have been cancelled.
        try await Task { _ = try await execute("remove-fd", .object(["fdset-id": .integer(set)])) }.value
        do { try saved.get() } catch let error as CoveyError where error.code == .failure {
            throw CoveyError(.unsupported, "the VM's state cannot be written", cause: error)
        }
        return try await pool.run { try DeviceState.sections(of: file) }
    }

    /// Loads a saved state. QEMU 9.1 deprecated `fd:` for regular files, and is the first whose `file:` is documented
    /// to take a descriptor set. Source: QEMU, docs/about/deprecated.rst.
    func load(from file: SharedDescriptor, version: String, within limit: Duration) async throws {
        if QEMUVersion(version) < QEMUVersion("9.1") {
            try await execute("getfd", .object(["fdname": .string("state")]), passing: file)
            try await migrate(from: "fd:state", within: limit)
        } else {
            let set = try await addDescriptorSet(file)
            try await migrate(from: "file:/dev/fdset/\(set)", within: limit)
            // An open descriptor would keep the file's disk space allocated after it is deleted.
            try await execute("remove-fd", .object(["fdset-id": .integer(set)]))
        }
    }

    private func addDescriptorSet(_ file: SharedDescriptor) async throws -> Int64 {
        guard let set = try await execute("add-fd", passing: file)["fdset-id"]?.whole else {
            throw CoveyError(.corrupt, "QEMU's response to add-fd has no fdset-id")
        }
        return set
    }

    private func migrate(from uri: String, within limit: Duration) async throws {
        try await setCapabilities(["events"], to: true)
        try await execute("migrate-incoming", .object(["uri": .string(uri)]), within: limit)
        try await withWorkDeadline(limit, "loading the VM's memory into QEMU") { try await self.awaitMigration() }
    }

    /// Waits until a migration has completed. It needs the capability `events`, and the caller has the deadline.
    func awaitMigration() async throws {
        try await wait { try await migration()["status"]?.text == "completed" ? () : nil }
    }

    /// The state of the migration. Errors: ``ErrorCode/failure`` if it has failed. Source: QEMU, qapi/migration.json.
    func migration() async throws -> JSONValue {
        let state = try await execute("query-migrate", within: .seconds(30))
        guard ["failed", "cancelled"].contains(state["status"]?.text) else { return state }
        throw CoveyError(
            .failure, "QEMU could not transfer the VM's memory: \(state["error-desc"]?.text ?? "it reported no reason")"
        )
    }
}
