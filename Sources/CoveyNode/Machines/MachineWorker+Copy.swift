internal import CoveyImages
internal import CoveyModel
internal import CoveyStore
internal import CoveySystem
internal import Logging

/// Machines that begin with a copy of another one's disk.
extension MachineWorker {
    /// Begins to copy the disk that the machine begins with, beside the worker's turn; how it ended comes as a letter.
    func copyDisk(_ machine: VirtualMachine) async throws {
        guard copying == nil, let source = machine.spec.source else { return }
        try host.faults.reach("clone.begun")
        copying = Task { [host, id, mailbox] in
            do {
                try await host.copyDisk(of: source, to: id)
                mailbox.post(.copied(nil))
            } catch {
                mailbox.post(.copied(CoveyError.wrapping(error)))
            }
        }
    }

    /// The disk is there, or never will be: a machine without one is taken away again.
    func copied(_ problem: CoveyError?) async throws {
        copying = nil
        if let problem {
            logger.error("disk not copied", metadata: ["error": "\(problem)"])
            switch problem.code {
            case .unavailable, .outcomeUnknown, .cancelled: wake(after: .seconds(1))
            case .invalid, .notFound, .conflict, .denied, .unauthenticated, .exhausted, .deadline, .unsupported,
                .corrupt, .failure, .internalError:
                try await failCreation(problem)
            }
            return
        }
        try host.faults.reach("clone.copied")
        let machine = try await host.repositories.machines.get(id)
        try await host.repositories.machines.updateStatus(id) { status in
            status.copiedFrom = machine.spec.source?.machine
            status.needsIdentity = true
        }
        try host.faults.reach("clone.recorded")
    }

    /// Ends a copy that nobody wants any more; what is half-made of it is removed with the disk.
    func endCopying() async {
        copying?.cancel()
        await copying?.value
        copying = nil
    }

    /// What the guest is to be from now on, where its disk still says that it is another machine.
    func guestIdentity(_ machine: VirtualMachine, isKnown: Bool) throws -> String? {
        guard machine.status.needsIdentity else { return nil }
        guard isKnown else {
            throw CoveyError(
                .unsupported, "the guest agent is too old to give a copied machine an identity of its own",
                remedy: "choose a kernel that was imported by this version of Covey")
        }
        return id.description.filter { $0 != "-" }
    }
}

extension MachineHost {
    /// Makes a machine's disk of another one's, which does not start meanwhile. Where that has no disk yet there is
    /// nothing to copy, and the disk is made of the image at the first start.
    ///
    /// Errors: ``ErrorCode/conflict`` where the source runs or is gone, ``ErrorCode/exhausted`` on a full disk.
    func copyDisk(of source: MachineSource, to id: MachineID) async throws {
        try await loans.lend(source.machine) {
            let machine = try await present(source)
            try MachineClone.check(machine)
            let hasFiles = try await pool.run { [layout] in fileExists(layout.folder(source.machine)) }
            guard hasFiles, let base = machine.spec.imageID else { return }
            let image = try await images.image(base)
            let (from, to) = (layout.disk(source.machine), layout.disk(id))
            try await pool.run { [layout] in try makeFolder(layout.folder(id)) }
            try await disks.remove(at: to)
            try await disks.copy(from: from, to: to, over: image)
            // A deletion that began meanwhile may have taken the disk, or layers that the copy stands on.
            _ = try await present(source)
        }
    }

    /// The machine that a disk is copied of. Errors: ``ErrorCode/conflict`` where it is gone, or about to be.
    private func present(_ source: MachineSource) async throws -> VirtualMachine {
        do {
            let machine = try await repositories.machines.get(source.machine)
            if !machine.spec.deleting { return machine }
        } catch let error as CoveyError where error.code == .notFound {}
        throw CoveyError(
            .conflict, "vm \(source.name) was deleted before its disk was copied",
            resource: ResourceReference("vm", source.name))
    }
}
