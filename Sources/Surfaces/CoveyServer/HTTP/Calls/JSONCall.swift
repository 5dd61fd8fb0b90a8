internal import CoveyAPI
internal import CoveyHTTP
internal import CoveyModel
internal import GRPCCore
internal import HTTPTypes
internal import SwiftProtobuf
internal import Synchronization

/// A call that is answered with one JSON object.
struct JSONCall {
    /// The method that reads each kind of resource that an operation can change.
    private static let readers = [
        "VirtualMachine": Covey_V1_VirtualMachines.Method.Get.descriptor,
        "Image": Covey_V1_Images.Method.Get.descriptor,
        "Kernel": Covey_V1_Kernels.Method.Get.descriptor, "Volume": Covey_V1_Volumes.Method.Get.descriptor,
        "Snapshot": Covey_V1_Snapshots.Method.Get.descriptor,
    ]

    private let request: RoutedRequest
    private var caller: HTTPCaller { request.caller }

    init(_ request: RoutedRequest) { self.request = request }

    func respond() async throws {
        let method = request.endpoint.rpc.descriptor
        let sent = Mutex<[UInt8]>([])
        do {
            let response = try await caller.call(method) { [request] in
                let message = try await Self.defaults(of: request.endpoint.route.rpc) + request.message()
                sent.withLock { $0 = message }
                return message
            }
            try await send(response)
        } catch let error as RPCError {
            guard CoveyError(error).code == .conflict, try await isStale(sent.withLock { $0 }) else { throw error }
            var problem = Problem(error)
            problem.status = .preconditionFailed
            throw problem
        }
    }

    /// Sends an RPC's response, after its operation has finished if the caller waits for that.
    func send(_ response: [UInt8]) async throws {
        let type = request.endpoint.response
        var json = try type.printed(response[...])
        if try request.waits() {
            if let inner = type["mutation"]?.message, let mutation = json["mutation"] {
                json["mutation"] = try await finished(mutation, inner)
            } else if type.isOperation, let id = json["metadata"]?["id"]?.text {
                json = try PrintedValue(encoding: try await finish(operation: id))
            } else {
                json = try await finished(json, type)
            }
        }
        var headers = HTTPFields()
        if case .integer(let revision) = (json["virtualMachine"] ?? json)["metadata"]?["revision"], revision > 0 {
            headers[.eTag] = "\"\(revision)\""
        }
        try await request.exchange.send(json: json, headers: headers)
    }

    /// A mutation as it stands after its operation. A resource that no longer exists is left out.
    private func finished(_ mutation: PrintedValue, _ type: MessageType) async throws -> PrintedValue {
        guard let id = mutation["operation"]?["metadata"]?["id"]?.text else { return mutation }
        var mutation = mutation
        mutation["operation"] = try PrintedValue(encoding: try await finish(operation: id))
        for field in type.fields {
            guard let kind = field.message, let reader = Self.readers[kind.name],
                let id = mutation[field.name]?["metadata"]?["id"]?.text
            else { continue }
            // Every Get request is a tenant and a name.
            let get = Covey_V1_GetVirtualMachineRequest.with { ($0.tenant, $0.name) = (request.tenant, id) }
            do {
                mutation[field.name] = try kind.printed(
                    try await caller.call(reader) { try get.serializedBytes() }[...])
            } catch let error as RPCError where error.code == .notFound {
                mutation[field.name] = nil
            }
        }
        return mutation
    }

    /// Waits for an operation. Errors: its own.
    private func finish(operation id: String) async throws -> Operation {
        let watch = Covey_V1_WatchOperationRequest.with { ($0.tenant, $0.id) = (request.tenant, id) }
        let last: Covey_V1_Operation = try await caller.call(Covey_V1_Operations.Method.Watch.descriptor, watch)
        let operation = try Operation(last)
        guard operation.status.state != .succeeded else { return operation }
        throw operation.status.error ?? CoveyError(.cancelled, "operation \(id) is \(operation.status.state.rawValue)")
    }

    /// The fields whose default differs over HTTP. In protobuf's encoding, the same fields after them take precedence.
    private static func defaults(of rpc: String) throws -> [UInt8] {
        switch rpc {
        case "VirtualMachines/Create":
            try Covey_V1_CreateVirtualMachineRequest.with { $0.pull = true }.serializedBytes()
        case "Tasks/Submit": try Covey_V1_SubmitTaskRequest.with { $0.vm.pull = true }.serializedBytes()
        case _: []
        }
    }

    /// Whether the request expected another revision of its VM than the current one.
    private func isStale(_ message: [UInt8]) async throws -> Bool {
        guard let expected = try request.expectedRevision() else { return false }
        let name = try Covey_V1_UpdateVirtualMachineRequest(serializedBytes: message).name
        let get = Covey_V1_GetVirtualMachineRequest.with { ($0.tenant, $0.name) = (request.tenant, name) }
        let now: Covey_V1_VirtualMachine = try await caller.call(Covey_V1_VirtualMachines.Method.Get.descriptor, get)
        return now.metadata.revision != expected
    }
}
