internal import CoveyAPI
package import CoveyModel
internal import GRPCCore
internal import SwiftProtobuf

extension CoveyClient { package var machines: MachineClient { MachineClient(client: self) } }

/// VMs and their lifecycle.
package struct MachineClient: ServiceClient {
    let client: CoveyClient
    var rpc: Covey_V1_VirtualMachines.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    /// Asks for a machine; a dry run only checks the request, and answers with the machine as it would be made.
    package func create(
        _ request: MachineRequest, steps: RunSteps = RunSteps(), dryRun: Bool = false,
        requestID: String = CoveyClient.requestID()
    ) async throws -> Mutation<VirtualMachine> {
        var message = Covey_V1_CreateVirtualMachineRequest(request, tenant: tenant, requestID: requestID)
        (message.steps, message.dryRun) = (steps, dryRun)
        return try await client.mutate { [message] in try await rpc.create(message, options: client.options(for: steps))
        }
    }

    /// Waits for the exit code of a VM's command. By id, it also works after the VM's deletion.
    package func waitForExit(_ name: String) async throws -> Int32 {
        var message = Covey_V1_GetVirtualMachineRequest()
        (message.tenant, message.name) = (tenant, name)
        return try await client.repeatable { [message] in try await rpc.wait(message, options: streamOptions).exitCode }
    }

    /// A machine by name or id.
    package func get(_ name: String) async throws -> VirtualMachine {
        let request = Covey_V1_GetVirtualMachineRequest.with { ($0.tenant, $0.name) = (tenant, name) }
        return try await client.repeatable { try VirtualMachine(try await rpc.get(request, options: options)) }
    }

    /// All machines with the labels, by name.
    package func list(labels: [String: String] = [:]) async throws -> [VirtualMachine] {
        let conversions = try await client.pages { token in
            let message = Covey_V1_ListVirtualMachinesRequest.with {
                ($0.tenant, $0.labels, $0.pageToken) = (tenant, labels, token)
            }
            let answer = try await rpc.list(message, options: options)
            // A page is converted while the daemon reads the next.
            let conversion = Task { try answer.items.map { try VirtualMachine($0) } }
            return ([conversion], answer.nextPageToken)
        }
        var all: [VirtualMachine] = []
        for conversion in conversions { all += try await conversion.value }
        return all
    }

    /// Tells `body` of the machines (or the one named) that there are, ``MachineEvent/synced``, and each change, until
    /// it answers a result.
    package func watch<Result: Sendable>(
        _ name: String? = nil, _ body: @escaping @Sendable (MachineEvent) async throws -> Result?
    ) async throws -> Result {
        var message = Covey_V1_WatchVirtualMachinesRequest()
        message.tenant = tenant
        if let name { message.name = name }
        let result = try await client.once { [request = message] in
            try await rpc.watch(request, options: streamOptions) { response -> Result? in
                for try await event in response.messages {
                    client.outage.end()
                    let told: MachineEvent
                    switch event.event {
                    case .changed(let machine): told = .changed(try VirtualMachine(machine))
                    case .deleted(let gone):
                        told = .deleted(try MachineID(wire: event.id, "id"), name: gone.name)
                    case .synced: told = .synced
                    case nil: continue
                    }
                    if let result = try await body(told) { return result }
                }
                return nil
            }
        }
        guard let result else { throw CoveyError(.unavailable, "the daemon closed the watch") }
        return result
    }

    /// Asks for it to run.
    package func start(
        _ name: String, cold: Bool = false, ttl: PendingTTL? = nil, requestID: String = CoveyClient.requestID()
    ) async throws -> Mutation<VirtualMachine> {
        var message = Covey_V1_StartVirtualMachineRequest(client, name, requestID)
        message.cold = cold
        if let ttl {
            message.ttl = .init(milliseconds: ttl.milliseconds)
            message.onExpiry = ttl.action.wire
        }
        let request = message
        return try await client.mutate { try await rpc.start(request, options: options) }
    }

    /// Asks for it to stop; `force` kills its processes.
    package func stop(
        _ name: String, timeout: Duration? = nil, force: Bool = false, pausesTTL: Bool = false,
        requestID: String = CoveyClient.requestID()
    ) async throws -> Mutation<VirtualMachine> {
        var message = Covey_V1_StopVirtualMachineRequest(client, name, requestID)
        if let timeout { message.timeout = Google_Protobuf_Duration(milliseconds: timeout.wholeMilliseconds) }
        message.force = force
        message.pauseTtl = pausesTTL
        let request = message
        return try await client.mutate { try await rpc.stop(request, options: options) }
    }

    /// Kills it, or sends a signal to its command. `powerOff` skips the flush.
    package func kill(
        _ name: String, signal: Int32? = nil, powerOff: Bool = false, requestID: String = CoveyClient.requestID()
    ) async throws -> Mutation<VirtualMachine> {
        var message = Covey_V1_KillVirtualMachineRequest(client, name, requestID)
        if let signal { message.signal = signal }
        message.powerOff = powerOff
        let request = message
        guard signal != nil else { return try await client.mutate { try await rpc.kill(request, options: options) } }
        // A signal is not stored with its request id, so a repeat could deliver it twice.
        let answer = try await client.once { try await rpc.kill(request, options: options) }
        return Mutation(subject: try VirtualMachine(answer.virtualMachine), operation: nil)
    }

    /// Asks for a new run.
    package func restart(
        _ name: String, requestID: String = CoveyClient.requestID()
    ) async throws -> Mutation<VirtualMachine> {
        let request = Covey_V1_RestartVirtualMachineRequest(client, name, requestID)
        return try await client.mutate { try await rpc.restart(request, options: options) }
    }

    /// Gives it another name.
    package func rename(
        _ name: String, to newName: String, requestID: String = CoveyClient.requestID()
    ) async throws -> VirtualMachine {
        let request = Covey_V1_RenameVirtualMachineRequest.with {
            ($0.tenant, $0.requestID, $0.name, $0.newName) = (tenant, requestID, name, newName)
        }
        return try await client.mutate { try await rpc.rename(request, options: options) }.subject
    }

    /// Asks for it to be deleted; `force` also while it runs, and then `graceful` with its stop signal and timeout.
    package func delete(
        _ name: String, force: Bool = false, graceful: Bool = false, purge: Bool = false,
        requestID: String = CoveyClient.requestID()
    ) async throws -> Mutation<VirtualMachine> {
        try await client.deleting(name, id: \.subject.metadata.id) { reference in
            let request: Covey_V1_DeleteVirtualMachineRequest = .with {
                $0.tenant = tenant
                $0.requestID = requestID
                $0.name = reference
                $0.force = force
                $0.graceful = graceful
                $0.purge = purge
            }
            return try client.mutation(try await rpc.delete(request, options: options))
        } readFirst: {
            Mutation(subject: try await get(name))
        }
    }

    /// What the programs in a machine listen on.
    package func listeningPorts(_ name: String) async throws -> [ListeningPort] {
        let request = Covey_V1_ListPortsRequest.with { ($0.tenant, $0.name) = (tenant, name) }
        return try await client.repeatable {
            try await rpc.listPorts(request, options: options).items.map { try ListeningPort($0) }
        }
    }

    /// A VM's latest outbound connections and refused lookups, the oldest first.
    package func connections(_ name: String) async throws -> [ConnectionRecord] {
        let request = Covey_V1_ListConnectionsRequest.with {
            $0.tenant = tenant
            $0.name = name
        }
        return try await client.repeatable {
            try await rpc.listConnections(request, options: options).items.map { try ConnectionRecord($0) }
        }
    }

    /// What machines have used; of all that run where none is named.
    package func stats(_ names: [String] = []) async throws -> [MachineUse] {
        let request = Covey_V1_GetFiguresRequest.with { ($0.tenant, $0.names) = (tenant, names) }
        return try await client.repeatable {
            try await rpc.getFigures(request, options: options).items.map { try MachineUse($0) }
        }
    }

    /// Waits until a condition holds for a VM, also across a restart of the daemon.
    ///
    /// - Returns: The VM; nil if it is deleted.
    /// - Throws: ``ErrorCode/deadline`` after `limit`.
    package func wait(
        _ id: MachineID, within limit: Duration, until holds: @escaping @Sendable (VirtualMachine) -> Bool
    ) async throws -> VirtualMachine? {
        try await withThrowingTaskGroup(of: VirtualMachine?.self) { group in
            group.addTask { try await client.reconnecting { try await watchUntil(id, until: holds) } }
            group.addTask {
                // This is the deadline; the end of the watch cancels it.
                try await Task.sleep(for: limit)
                throw CoveyError(.deadline, "timed out after \(limit.text)")
            }
            defer { group.cancelAll() }
            return try await group.next() ?? nil
        }
    }

    /// Watches a VM until a condition holds, without reconnecting. Returns nil if it is deleted.
    package func watchUntil(
        _ id: MachineID, until holds: @escaping @Sendable (VirtualMachine) -> Bool
    ) async throws -> VirtualMachine? {
        do {
            return try await watch(id.description) { event -> VirtualMachine?? in
                switch event {
                case .changed(let now): return holds(now) ? .some(now) : nil
                case .deleted: return .some(nil)
                case .synced:
                    // A VM that was deleted just as the watch began has no event.
                    _ = try await get(id.description)
                    return nil
                }
            }
        } catch let error as CoveyError where error.code == .notFound { return nil }
    }
}

/// What a watch of machines says.
package enum MachineEvent: Sendable {
    /// Made or changed.
    case changed(VirtualMachine)
    /// Gone for good.
    case deleted(MachineID, name: String)
    /// All that there was has been sent.
    case synced
}

/// What a mutation answers.
package struct Mutation<Subject: Sendable>: Sendable {
    /// The target as it is wanted now.
    package var subject: Subject
    /// The operation that does it; nil where it is done already.
    package var operation: Operation?
    /// For a dry run of a VM that the scheduler would place: each node's verdict.
    package var nodes: [NodeVerdict] = []
}
