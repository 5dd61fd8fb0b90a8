internal import CoveyAPI
internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem

/// One request to a guest's file server, whose replies are not trusted.
struct FileCall: Sendable {
    private let gateway: any NodeGateway
    private let machine: VirtualMachine
    private let request: GuestFileRequest
    private let purpose: MachineStream
    /// The next part of a file to write.
    var content: (@Sendable () async throws -> [UInt8]?)?

    init(_ context: ServiceContext, _ message: any CallScope & NamedMessage, _ request: GuestFileRequest) async throws {
        let paths = [request.path] + (request.operation == .move ? [request.argument] : [])
        guard (paths + [request.user]).allSatisfy({ $0.utf8.count < 4096 && !$0.utf8.contains(0) }) else {
            throw CoveyError(.invalid, "a path or user is longer than 4095 bytes or contains a NUL byte")
        }
        guard !paths.contains("") || ![.remove, .move, .write].contains(request.operation) else {
            throw CoveyError(.invalid, "the path is empty", remedy: "name a file")
        }
        guard request.attributes.keys.allSatisfy({ $0.hasPrefix("user.") && $0.utf8.count < 256 }),
            request.attributes.reduce(0, { $0 + $1.key.utf8.count + $1.value.utf8.count + 16 }) <= 3 << 10
        else {
            throw CoveyError(
                .invalid, "the file's attributes are not valid",
                remedy: "use names of up to 255 bytes that begin with user., and 3 KiB in all")
        }
        let found = try await context.machine(message.scopeTenant ?? "", message.name)
        let isWatch = [.watch, .createWatcher, .readWatcher, .deleteWatcher].contains(request.operation)
        machine = isWatch ? try await VirtualMachineService(context: context).running(found) : found
        (gateway, self.request, purpose) = (context.gateway, request, .files(paths: isWatch ? nil : paths))
    }

    func run(output: @escaping @Sendable ([UInt8]) async throws -> Void) async throws {
        let (first, last) = (Guarded<[UInt8]?>(request.frame), Guarded(content == nil ? nil : FileFrame.wrap([])))
        try await gateway.stream(on: machine.boundNode(), machine, purpose) {
            if let frame = first.use({ $0.take() }) { return frame }
            while last.use({ $0 != nil }), let part = try await content?() {
                if !part.isEmpty { return FileFrame.wrap(part) }
            }
            // A cancelled stream ends like a complete one.
            try Task.checkCancellation()
            return last.use { $0.take() }
        } output: {
            if case .bytes(let bytes) = $0 { try await output(bytes) }
        }
    }

    func forEachBatch(_ body: @escaping @Sendable ([GuestFileReply]) async throws -> Void) async throws {
        let buffer = Guarded([UInt8]())
        try await run { bytes in
            let replies = try buffer.use {
                $0 += bytes
                return try FileFrame.takeReplies(&$0)
            }
            if !replies.isEmpty { try await body(replies) }
        }
    }

    func replies() async throws -> [GuestFileReply] {
        let buffer = Guarded([UInt8]())
        try await withDeadline(
            .seconds(content == nil ? 600 : 86400), "waiting for the files of vm \(machine.metadata.name)"
        ) {
            try await run { bytes in
                try buffer.use {
                    $0 += bytes
                    guard $0.count <= GuestFileRequest.mostBytes + (128 << 10) else {
                        throw CoveyError(.corrupt, "the guest's reply is too long")
                    }
                }
            }
        }
        return try buffer.use { try FileFrame.takeReplies(&$0) }
    }

    func entry() async throws -> Covey_V1_FileEntry {
        guard case .entry(let entry)? = try await replies().first else {
            throw CoveyError(.corrupt, "the guest did not describe the file")
        }
        return .init(entry)
    }
}
