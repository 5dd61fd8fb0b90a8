package import CoveyAPI
internal import CoveyModel
package import GRPCCore

/// `covey.v1.Streams`: files and connections of machines.
package struct StreamService: Covey_V1_Streams.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Streams",
        [
            RPC(
                "Pack", .tenant((.vm, .use)), .get("vms/{name}/file", .fileDownload),
                .get("vms/{name}/archive", .download)),
            RPC(
                "Unpack", .tenant((.vm, .use)), .put("vms/{name}/file", .fileUpload),
                .put("vms/{name}/archive", .upload)),
            RPC("Dial", .tenant((.vm, .use)), .get("vms/{name}/dial", .socket)),
        ])

    /// Bytes of a path.
    private static let largestPath = 64 << 10

    let context: ServiceContext
    private var machines: VirtualMachineService { VirtualMachineService(context: context) }

    package func pack(
        request: Covey_V1_PackRequest, response: RPCWriter<Covey_V1_PackResponse>, context call: ServerContext
    ) async throws {
        try check(path: request.path)
        let machine = try await machines.machine(request.tenant, request.name)
        var wish = PackWish(
            path: request.path, user: request.user.isEmpty ? nil : request.user, followsLink: request.followLink,
            isExact: request.exact)
        wish.staysOnFileSystem = request.oneFileSystem
        try await context.gateway.stream(on: machine.boundNode(), machine, .pack(wish), input: { nil }) {
            piece in
            var message = Covey_V1_PackResponse()
            switch piece {
            case .bytes(let bytes): message.data = .init(bytes)
            case .note(let note): message.note = note
            case .end: return
            }
            try await response.write(message)
        }
    }

    package func unpack(
        request: RPCAsyncSequence<Covey_V1_UnpackRequest, any Error>, response: RPCWriter<Covey_V1_UnpackResponse>,
        context call: ServerContext
    ) async throws {
        let reader = RequestReader(request)
        guard case .start(let start) = try await reader.first().request else {
            throw CoveyError(.invalid, "an unpack stream must begin with a start message")
        }
        try check(path: start.path)
        let machine = try await machines.machine(start.tenant, start.name)
        let wish = UnpackWish(
            path: start.path, user: start.user.isEmpty ? nil : start.user, isExact: start.exact,
            isPlainArchive: start.plainArchive)
        guard !(wish.isExact && wish.user != nil) else {
            throw CoveyError(
                .invalid, "owners cannot be preserved when a user is specified", remedy: "omit one of them")
        }
        let input = reader.data(of: "an unpack stream") { message in
            if case .data(let data) = message.request { data } else { nil }
        }
        try await context.gateway.stream(on: machine.boundNode(), machine, .unpack(wish), input: input) {
            piece in
            guard case .note(let note) = piece else { return }
            var message = Covey_V1_UnpackResponse()
            message.note = note
            try await response.write(message)
        }
    }

    package func dial(
        request: RPCAsyncSequence<Covey_V1_DialRequest, any Error>, response: RPCWriter<Covey_V1_DialResponse>,
        context call: ServerContext
    ) async throws {
        let reader = RequestReader(request)
        guard case .start(let start) = try await reader.first().request else {
            throw CoveyError(.invalid, "a dial stream must begin with a start message")
        }
        let endpoint = try endpoint(of: start)
        let machine = try await machines.running(try await machines.machine(start.tenant, start.name))
        let input = reader.data(of: "a dial stream") { message in
            if case .data(let data) = message.request { data } else { nil }
        }
        try await context.gateway.stream(
            on: machine.boundNode(), machine, start.accept ? .accept(endpoint) : .dial(endpoint), input: input
        ) {
            piece in
            var message = Covey_V1_DialResponse()
            switch piece {
            case .bytes(let bytes): message.data = .init(bytes)
            case .end: message.end = true
            case .note: return
            }
            try await response.write(message)
        }
    }

    private func endpoint(of start: Covey_V1_DialStart) throws(CoveyError) -> GuestEndpoint {
        switch start.endpoint {
        case .port(let port):
            guard let port = UInt16(exactly: port), port > 0 else {
                throw CoveyError(.invalid, "port \(start.port) is out of range", remedy: "use a port from 1 to 65535")
            }
            return .port(port)
        case .socket(let path):
            try check(path: path)
            guard path.hasPrefix("/"), path.utf8.count < 108 else {
                throw CoveyError(.invalid, "\(path) is not an absolute path of at most 107 bytes")
            }
            return .socket(path)
        case nil: throw CoveyError(.invalid, "the request specifies neither a port nor a socket")
        }
    }

    private func check(path: String) throws(CoveyError) {
        guard path.utf8.count <= StreamService.largestPath, !path.utf8.contains(0) else {
            throw CoveyError(.invalid, "the path is longer than 64 KiB or contains a NUL byte")
        }
    }
}
