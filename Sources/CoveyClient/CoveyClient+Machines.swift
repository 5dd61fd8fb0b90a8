internal import CoveyAPI
package import CoveyModel
internal import GRPCCore
internal import SwiftProtobuf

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

extension CoveyClient {
    /// Asks for a machine; a dry run only checks the request, and answers with the machine as it would be made.
    package func createMachine(
        _ request: MachineRequest, steps: RunSteps = RunSteps(), dryRun: Bool = false, requestID: String = requestID()
    ) async throws -> Mutation<VirtualMachine> {
        var message = Covey_V1_CreateVirtualMachineRequest(request, tenant: tenant, requestID: requestID)
        (message.steps, message.dryRun) = (steps, dryRun)
        return try await mutate { [message] in try await machines.create(message, options: options(for: steps)) }
    }

    /// Waits for the exit code of a VM's command. By id, it also works after the VM's deletion.
    package func waitForExit(_ name: String) async throws -> Int32 {
        var message = Covey_V1_GetVirtualMachineRequest()
        (message.tenant, message.name) = (tenant, name)
        return try await repeatable { [message] in try await machines.wait(message, options: streamOptions).exitCode }
    }

    /// A machine by name or id.
    package func machine(_ name: String) async throws -> VirtualMachine {
        var message = Covey_V1_GetVirtualMachineRequest()
        message.tenant = tenant
        message.name = name
        let request = message
        return try await repeatable { try VirtualMachine(try await machines.get(request, options: options)) }
    }

    /// All machines with the labels, by name.
    package func listMachines(labels: [String: String] = [:]) async throws -> [VirtualMachine] {
        let conversions = try await pages { token in
            var message = Covey_V1_ListVirtualMachinesRequest()
            message.tenant = tenant
            message.labels = labels
            message.pageToken = token
            let answer = try await machines.list(message, options: options)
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
    package func watchMachines<Result: Sendable>(
        _ name: String? = nil, _ body: @escaping @Sendable (MachineEvent) async throws -> Result?
    ) async throws -> Result {
        var message = Covey_V1_WatchVirtualMachinesRequest()
        message.tenant = tenant
        if let name { message.name = name }
        let request = message
        let result = try await once {
            try await machines.watch(request, options: streamOptions) { response -> Result? in
                for try await event in response.messages {
                    outage.end()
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
    package func startMachine(
        _ name: String, cold: Bool = false, requestID: String = requestID()
    ) async throws -> Mutation<VirtualMachine> {
        var message = Covey_V1_StartVirtualMachineRequest(self, name, requestID)
        message.cold = cold
        let request = message
        return try await mutate { try await machines.start(request, options: options) }
    }

    /// Asks for it to stop; `force` kills its processes.
    package func stopMachine(
        _ name: String, timeout: Duration? = nil, force: Bool = false, requestID: String = requestID()
    ) async throws -> Mutation<VirtualMachine> {
        var message = Covey_V1_StopVirtualMachineRequest(self, name, requestID)
        if let timeout { message.timeout = Google_Protobuf_Duration(milliseconds: timeout.wholeMilliseconds) }
        message.force = force
        let request = message
        return try await mutate { try await machines.stop(request, options: options) }
    }

    /// Kills it, or sends a signal to its command. `powerOff` skips the flush.
    package func killMachine(
        _ name: String, signal: Int32? = nil, powerOff: Bool = false, requestID: String = requestID()
    ) async throws -> Mutation<VirtualMachine> {
        var message = Covey_V1_KillVirtualMachineRequest(self, name, requestID)
        if let signal { message.signal = signal }
        message.powerOff = powerOff
        let request = message
        guard signal != nil else { return try await mutate { try await machines.kill(request, options: options) } }
        // A signal is not stored with its request id, so a repeat could deliver it twice.
        let answer = try await once { try await machines.kill(request, options: options) }
        return Mutation(subject: try VirtualMachine(answer.virtualMachine), operation: nil)
    }

    /// Asks for a new run.
    package func restartMachine(
        _ name: String, requestID: String = requestID()
    ) async throws -> Mutation<VirtualMachine> {
        let request = Covey_V1_RestartVirtualMachineRequest(self, name, requestID)
        return try await mutate { try await machines.restart(request, options: options) }
    }

    /// Gives it another name.
    package func renameMachine(
        _ name: String, to newName: String, requestID: String = requestID()
    ) async throws -> VirtualMachine {
        var message = Covey_V1_RenameVirtualMachineRequest()
        message.tenant = tenant
        message.requestID = requestID
        message.name = name
        message.newName = newName
        let request = message
        return try await mutate { try await machines.rename(request, options: options) }.subject
    }

    /// Asks for it to be deleted; `force` also while it runs, and then `graceful` with its stop signal and timeout.
    package func deleteMachine(
        _ name: String, force: Bool = false, graceful: Bool = false, requestID: String = requestID()
    ) async throws -> Mutation<VirtualMachine> {
        var message = Covey_V1_DeleteVirtualMachineRequest()
        message.tenant = tenant
        message.requestID = requestID
        message.name = name
        (message.force, message.graceful) = (force, graceful)
        let request = message
        return try await mutate { try await machines.delete(request, options: options) }
    }

    /// All pages of a list.
    func pages<Item: Sendable>(
        _ page: @Sendable (String) async throws -> ([Item], String)
    ) async throws -> [Item] {
        var items: [Item] = []
        var token = ""
        repeat {
            let now = token
            let (more, next) = try await repeatable { try await page(now) }
            items += more
            token = next
        } while !token.isEmpty
        return items
    }

    /// A mutation, which is repeated safely.
    func mutate(
        _ call: @Sendable () async throws -> Covey_V1_VirtualMachineMutation
    ) async throws -> Mutation<VirtualMachine> {
        try await repeatable {
            let answer = try await call()
            return Mutation(
                subject: try VirtualMachine(answer.virtualMachine),
                operation: answer.hasOperation ? try Operation(answer.operation) : nil,
                nodes: answer.nodes.map { NodeVerdict($0) })
        }
    }
}
