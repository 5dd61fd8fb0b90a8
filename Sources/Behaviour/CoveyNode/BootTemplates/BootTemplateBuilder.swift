internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// Boots and saves the guest of a boot template, one at a time.
struct BootTemplateBuilder: Sendable {
    /// A kernel's own memory grows with the VM's, and a tenant may bring any kernel.
    private static let largest = ByteCount.mebibytes(512)

    let node: NodeContext
    let drivers: Drivers
    let supervisor: any ProcessSupervisor

    /// Leaves nothing behind but, on success, the template. Errors: ``ErrorCode/deadline`` if the boot exceeds `limit`.
    func build(_ key: BootTemplateKey, within limit: Duration) async throws -> BootTemplate {
        let (undo, id) = (UndoList(), TemplateID(high: .random(in: 0 ... .max), low: .random(in: 0 ... .max)))
        let result: Result<BootTemplate, any Error>
        do { result = .success(try await build(key, id, limit, undo)) } catch {
            undo.add { try await node.pool.run { try removeTree(directory(id)) } }
            result = .failure(error)
        }
        // In a task of its own, awaited here, since this one may have been cancelled.
        for failure in await Task(operation: { await undo.run() }).value {
            node.logger.error("undo failed", metadata: ["error": "\(failure)"])
        }
        return try result.get()
    }

    /// Removes the guest that a killed daemon left, if there is one.
    func removeGuest() async throws {
        let name = "vm-\(BootTemplateKey.builder)-0"
        try await withWorkDeadline(.seconds(20), "removing the guest of a boot template") {
            guard try await supervisor.processes().contains(where: { $0.name == name }) else { return }
            try await supervisor.kill(name)
            _ = try await supervisor.waitForExit(name)
            try await supervisor.forget(name)
        }
        try await node.pool.run { try removeTree(node.layout.runFolder(BootTemplateKey.builder, 0)) }
    }

    private func build(_ key: BootTemplateKey, _ id: TemplateID, _ limit: Duration, _ undo: UndoList) async throws
        -> BootTemplate
    {
        let (plan, driver) = (key.plan(on: node), try drivers.named(key.driver))
        let path = KeptMemory(folder: directory(id)).state
        undo.add { try await removeGuest() }
        try await node.pool.run {
            try makeFolder(parentFolder(path))
            try requireRoom(forCopyOf: [plan.kernel], in: parentFolder(path), "a boot template")
            try makeFolder(plan.runFolder)
            if key.keepsDevices { _ = try openFile(BootTemplateKey.emptyDisk(on: node), [.writeOnly, .create]) }
        }
        let vmm = try await driver.launch(plan)
        undo.add {
            try await withWorkDeadline(.seconds(20), "removing the VMM") { try await driver.destroy(vmm.handle) }
        }
        undo.add { await vmm.detach() }
        guard let saving = vmm as? any SavingVMM else { throw CoveyError(.unsupported, "the VMM cannot save a guest") }
        try await vmm.resume()
        try await awaitReady(plan.consoleLog, within: limit)
        let file = try await node.pool.run { SharedDescriptor(try openFile(path, [.readWrite, .create, .exclusive])) }
        try await saving.save(to: file, within: .seconds(120))
        let version = try await node.pool.run { try FileVersion(path) }
        guard try await node.pool.run({ try FileFacts(path).allocated }) <= Self.largest.bytes else {
            throw CoveyError(.exhausted, "the booted kernel takes more than \(Self.largest)")
        }
        let template = BootTemplate(
            id: id, key: key, directory: directory(id), file: version, vmmVersion: vmm.handle.vmmVersion)
        try await node.pool.run { try template.publish() }
        return template
    }

    private func directory(_ id: TemplateID) -> String { "\(node.layout.bootTemplates)/\(id)" }

    private func awaitReady(_ log: String, within limit: Duration) async throws {
        let start = node.clock.uptime()
        while WorkClock.remaining(of: limit, after: node.clock.uptime() - start) > .zero {
            let text = try await node.pool.run { fileExists(log) ? try readText(log) : "" }
            // With the line's end, so that no part of it shows on the consoles of the VMs.
            if let start = text.firstRange(of: BootTemplateProtocol.ready), text[start.upperBound...].utf8.contains(10)
            {
                return
            }
            // The guard writes the log, and tells nobody.
            try await node.clock.sleep(.milliseconds(100))
        }
        throw CoveyError(
            .deadline, "the guest did not get ready",
            remedy: "the host may be overloaded; if the kernel is from an older Covey, import it again")
    }
}
