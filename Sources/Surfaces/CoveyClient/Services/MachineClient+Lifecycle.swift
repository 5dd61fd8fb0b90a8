internal import CoveyAPI
package import CoveyModel
internal import CoveySystem
internal import GRPCCore
internal import SwiftProtobuf

extension MachineClient {
    /// Requests a fork or a snapshot once the VM's earlier ones have finished.
    package func inTurn<T: Sendable>(_ id: MachineID, _ request: @escaping @Sendable () async throws -> T) async throws
        -> T
    {
        try await withWorkDeadline(.seconds(300), "waiting for other forks of the VM") {
            while true {
                do { return try await request() } catch let error as CoveyError
                    where error.code == .conflict && error.retryable
                {
                    _ = try await watchUntil(id) { $0.pendingFork == nil }
                }
            }
        }
    }

    /// Asks for its CPUs to be stopped.
    package func pause(
        _ name: String, requestID: String = CoveyClient.requestID()
    ) async throws -> Mutation<VirtualMachine> {
        let request = Covey_V1_PauseVirtualMachineRequest(client, name, requestID)
        return try await client.mutate { try await rpc.pause(request, options: options) }
    }

    /// Asks for its memory to be kept on disk, and its VMM to end.
    package func suspend(
        _ name: String, pausesTTL: Bool = false, requestID: String = CoveyClient.requestID()
    ) async throws -> Mutation<VirtualMachine> {
        var request = Covey_V1_SuspendVirtualMachineRequest(client, name, requestID)
        request.pauseTtl = pausesTTL
        return try await client.mutate { [request] in try await rpc.suspend(request, options: options) }
    }

    /// Resumes a paused or suspended VM.
    package func resume(
        _ name: String, requestID: String = CoveyClient.requestID()
    ) async throws -> Mutation<VirtualMachine> {
        let request = Covey_V1_ResumeVirtualMachineRequest(client, name, requestID)
        return try await client.mutate { try await rpc.resume(request, options: options) }
    }

    /// Asks a machine that runs for copies that run on.
    ///
    /// - Parameters:
    ///   - count: How many; nil is one.
    ///   - newName: The copy's name, or with several what theirs begin with; nil is the machine's own name, numbered.
    package func fork(
        _ name: String, count: Int? = nil, as newName: String? = nil, ttl: Duration? = nil, ttlFromStart: Bool = false,
        requestID: String = CoveyClient.requestID()
    ) async throws -> AskedFork {
        var message = Covey_V1_ForkVirtualMachineRequest(client, name, requestID)
        if let ttl { message.ttl = .init(milliseconds: ttl.wholeMilliseconds) }
        message.ttlFromStart = ttlFromStart
        if let count { message.count = Int64(count) }
        if let newName { message.newName = newName }
        return try await client.repeatable { [request = message] in
            let answer = try await rpc.fork(request, options: options)
            return AskedFork(
                mutation: Mutation(
                    subject: try VirtualMachine(answer.virtualMachine),
                    operation: answer.hasOperation ? try Operation(answer.operation) : nil),
                left: answer.left)
        }
    }

    /// What came of a fork that was asked for; nil where nothing has yet.
    package func madeFork(_ asked: AskedFork) async throws -> MadeFork? {
        let source = asked.mutation.subject
        let now = try await get(source.metadata.id.description)
        guard let outcome = now.status.forked, outcome.template == source.spec.fork?.template else { return nil }
        var copies: [VirtualMachine] = []
        for id in outcome.copies {
            do {
                copies.append(try await get(id.description))
            } catch let error as CoveyError where error.code == .notFound {
                continue
            }
        }
        return MadeFork(outcome: outcome, copies: copies)
    }

    /// Asks for a VM to be moved; nil lets the scheduler choose. Returns the target, the mode that is used, and why
    /// `auto` did not choose `live`.
    package func migrate(
        _ name: String, to node: String?, mode: MigrationMode
    ) async throws -> (mutation: Mutation<VirtualMachine>, node: String, mode: MigrationMode, notLive: String?) {
        let request = Covey_V1_MigrateVirtualMachineRequest.with {
            ($0.tenant, $0.name, $0.requestID, $0.mode) = (tenant, name, CoveyClient.requestID(), mode.wire)
            if let node { $0.node = node }
        }
        let answer = try await client.once { try await rpc.migrate(request, options: options) }
        return (
            try await client.mutate { answer.mutation }, answer.node, try MigrationMode(wire: answer.mode, "mode"),
            answer.hasNotLive ? answer.notLive : nil
        )
    }

    /// Changes a machine; a dry run only checks it.
    ///
    /// - Parameter revision: The spec's revision that the change is made for; nil takes any.
    package func change(
        _ name: String, _ change: MachineChange, dryRun: Bool = false, revision: Int64? = nil,
        requestID: String = CoveyClient.requestID()
    ) async throws -> ChangedMachine {
        let message = Covey_V1_UpdateVirtualMachineRequest(
            change, of: name, tenant: tenant, requestID: requestID, dryRun: dryRun, revision: revision)
        return try await client.repeatable {
            let answer = try await rpc.update(message, options: options)
            return ChangedMachine(
                machine: try VirtualMachine(answer.virtualMachine),
                changes: try answer.changes.converted { field throws(CoveyError) in try FieldChange(field) })
        }
    }

    /// As ``change(_:_:dryRun:revision:requestID:)``, for who wants the machine alone.
    package func update(
        _ name: String, _ change: MachineChange, dryRun: Bool = false, requestID: String = CoveyClient.requestID()
    ) async throws -> VirtualMachine {
        try await self.change(name, change, dryRun: dryRun, requestID: requestID).machine
    }

    /// Asks for a copy of a machine that does not run.
    package func clone(
        _ name: String, as newName: String, withoutVolumes: Bool = false, requestID: String = CoveyClient.requestID()
    ) async throws -> ClonedMachine {
        let request = Covey_V1_CloneVirtualMachineRequest.with {
            $0.withoutVolumes = withoutVolumes
            $0.tenant = tenant
            $0.requestID = requestID
            $0.name = name
            $0.newName = newName
        }
        return try await client.repeatable {
            let answer = try await rpc.clone(request, options: options)
            return ClonedMachine(
                mutation: Mutation(
                    subject: try VirtualMachine(answer.virtualMachine),
                    operation: answer.hasOperation ? try Operation(answer.operation) : nil),
                left: answer.left)
        }
    }

    /// Deletes a VM, and creates it again with some options changed.
    ///
    /// - Parameter revision: The VM's revision that the patch was made for.
    /// - Parameter discards: Whether it is replaced also if the trash cannot keep its root disk.
    package func replace(_ name: String, _ patch: MachinePatch, revision: Int64?, discards: Bool = false, dryRun: Bool)
        async throws
        -> Mutation<VirtualMachine>
    {
        let request = Covey_V1_ReplaceVirtualMachineRequest.with {
            $0.tenant = tenant
            $0.requestID = CoveyClient.requestID()
            $0.name = name
            $0.patch = Covey_V1_MachinePatch(patch)
            $0.dryRun = dryRun
            $0.discard = discards
            if let revision { $0.expectedRevision = revision }
        }
        return try await client.once {
            let answer = try await rpc.replace(request, options: streamOptions)
            return Mutation(
                subject: try VirtualMachine(answer.virtualMachine),
                operation: answer.hasOperation ? try Operation(answer.operation) : nil)
        }
    }
}

/// Copies that were asked of a machine that runs.
package struct AskedFork: Sendable {
    /// The machine, and what makes the copies.
    package var mutation: Mutation<VirtualMachine>
    /// What the copies do not get of it, a sentence each.
    package var left: [String]
}

/// What came of a fork.
package struct MadeFork: Sendable {
    /// The outcome as the machine has it.
    package var outcome: ForkOutcome
    /// The copies that run, in the order of their names in the request; without those that were deleted since.
    package var copies: [VirtualMachine]
}

/// A machine that was changed, or would be, and how.
package struct ChangedMachine: Sendable {
    /// The machine as it is wanted now.
    package var machine: VirtualMachine
    /// What changes, and when; empty for a repeat of a change that was made.
    package var changes: [FieldChange]
}

/// A machine that was made from another one.
package struct ClonedMachine: Sendable {
    /// The new machine and what makes it.
    package var mutation: Mutation<VirtualMachine>
    /// What it does not get of its source, a sentence each.
    package var left: [String]
}
