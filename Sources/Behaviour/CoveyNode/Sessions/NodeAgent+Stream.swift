internal import CoveyArchive
internal import CoveyGuestProtocol
package import CoveyModel

extension NodeAgent {
    /// Opens a stream into a machine and carries both its directions until it is over. It ends with this call.
    ///
    /// - Parameters:
    ///   - input: Waits for the caller's next bytes; nil ends that direction.
    ///   - output: Awaited for each piece, so that a slow caller slows the guest.
    /// - Throws: ``ErrorCode/conflict`` where a dialled VM does not run or something is in the way of a copy,
    ///   ``ErrorCode/exhausted`` for a full file system in the guest, ``ErrorCode/unavailable`` where nobody listens or
    ///   the guest goes away, ``ErrorCode/unsupported`` where its agent is older.
    package func stream(
        _ machine: VirtualMachine, _ purpose: MachineStream,
        input: @escaping @Sendable () async throws -> [UInt8]?,
        output: @escaping @Sendable (MachineStreamOutput) async throws -> Void
    ) async throws {
        let worker = try await runningWorker(machine.metadata.id)
        let body: @Sendable (any GuestSession) async throws -> Void = { session in
            try await self.stream(in: session, machine, purpose, input: input, output: output)
        }
        switch purpose {
        case .pack(let wish):
            if wish.user == nil, machine.spec.wanted == .paused {
                let isDone = try await sharedKernels.withKeeper(ofPaused: machine.metadata.id) { session, member in
                    try await self.stream(in: session, within: member, machine, purpose, input: input, output: output)
                }
                if isDone { return }
            }
            try await withFileSession(worker, paths: [wish.path], body)
        case .unpack(let wish): try await withFileSession(worker, paths: [wish.path], body)
        case .files(let paths?): try await withFileSession(worker, paths: paths, body)
        case .dial, .accept, .files: try await body(try await worker.session(within: .seconds(60)).session)
        }
    }

    /// - Parameter member: For a keeper's session, the member whose files are meant.
    private func stream(
        in session: any GuestSession, within member: String? = nil, _ machine: VirtualMachine, _ purpose: MachineStream,
        input: @escaping @Sendable () async throws -> [UInt8]?,
        output: @escaping @Sendable (MachineStreamOutput) async throws -> Void
    ) async throws {
        guard session.hello.abilities.contains(purpose.ability) else {
            throw CoveyError(
                .unsupported, "the guest agent of vm \(machine.metadata.name) is too old for this request",
                remedy: "restart the VM: covey vm restart \(machine.metadata.name)")
        }
        var wish = purpose.wish
        if let member, case .copy(let arguments, let user) = wish {
            wish = .copy(arguments: [KeeperCommand.within, member] + arguments, user: user)
        }
        let stream = try await session.stream(GuestStreamRequest(wish))
        do {
            let (exit, report) = try await relay(stream, purpose, input: input, output: output)
            await stream.detach()
            try purpose.check(exit, report, machine.metadata.name)
        } catch {
            await stream.detach()
            throw error
        }
    }

    /// Returns how it ended, and what the copying program reported.
    private func relay(
        _ stream: any GuestExecStream, _ purpose: MachineStream,
        input: @escaping @Sendable () async throws -> [UInt8]?,
        output: @escaping @Sendable (MachineStreamOutput) async throws -> Void
    ) async throws -> (GuestExit, [UInt8]) {
        try await withThrowingTaskGroup(of: (GuestExit, [UInt8])?.self) { group in
            group.addTask {
                while let bytes = try await input() { try await stream.write(bytes) }
                try await stream.closeInput()
                return nil
            }
            group.addTask {
                var report: [UInt8] = []
                while let piece = try await stream.next() {
                    switch piece {
                    case .bytes(.standardOutput, _, let bytes): try await output(.bytes(bytes))
                    case .bytes(.standardError, _, let bytes):
                        if purpose.isConnection { try await output(.end) }
                        if report.count < NodeAgent.longestReport { report += bytes }
                    case .dropped:
                        throw CoveyError(
                            .corrupt, "the guest dropped stream data",
                            remedy: "try again; files copied so far may be truncated")
                    case .ended(let exit): return (exit, report)
                    }
                }
                throw CoveyError(
                    .unavailable, "the stream closed without an exit status",
                    remedy: "check that the VM is still running: covey ps -a")
            }
            defer { group.cancelAll() }
            while let result = try await group.next() {
                guard let (exit, report) = result else { continue }
                if !purpose.isConnection {
                    for note in CopyReport.read(report, in: "").notes { try await output(.note(note)) }
                }
                return (exit, report)
            }
            throw CancellationError()
        }
    }

    private static let longestReport = 128 << 10
}

extension MachineStream {
    fileprivate var isConnection: Bool {
        switch self {
        case .pack, .unpack, .files: false
        case .dial, .accept: true
        }
    }

    fileprivate var ability: GuestAbilities {
        switch self {
        case .pack(let wish) where wish.staysOnFileSystem: .containers
        case .pack, .unpack: .copy
        case .accept: .containers
        case .dial: .dial
        case .files: .sandboxes
        }
    }

    fileprivate var wish: GuestStreamRequest.Purpose {
        switch self {
        case .pack(let wish):
            let task = CopyProgram.Task.pack(
                path: wish.path,
                .init(followsLink: wish.followsLink, isExact: wish.isExact, staysOnFileSystem: wish.staysOnFileSystem))
            return .copy(arguments: task.arguments, user: wish.user)
        case .unpack(let wish):
            let task = CopyProgram.Task.unpack(
                path: wish.path, .init(isExact: wish.isExact, isPlainArchive: wish.isPlainArchive))
            return .copy(arguments: task.arguments, user: wish.user)
        case .dial(let endpoint): return .dial(endpoint)
        case .accept(let endpoint): return .accept(endpoint)
        case .files: return .files
        }
    }

    /// Throws what went wrong in a machine.
    fileprivate func check(_ exit: GuestExit, _ report: [UInt8], _ machine: String) throws(CoveyError) {
        switch (self, exit) {
        case (_, .exited(0)): return
        case (.dial(let endpoint), .notStarted(_, let message)):
            throw CoveyError(
                .unavailable, "\(message) in \(machine)",
                remedy: "check that a process listens on \(endpoint): covey vm ports \(machine)",
                resource: ResourceReference("endpoint", "\(endpoint)"))
        case (.dial, .exited), (.dial, .signalled), (.accept, .exited), (.accept, .signalled):
            throw CoveyError(
                .unavailable, "the connection was reset in \(machine)", remedy: "check the server's log in the VM",
                retryable: false)
        case (_, .notStarted(_, let message)), (_, .outOfMemory(_, let message)):
            throw CoveyError(.failure, "\(message) (\(machine))")
        case (_, .exited), (_, .signalled):
            throw CopyReport.read(report, in: machine).failure
                ?? CoveyError(.failure, "the copy process in \(machine) exited with status \(exit.code)")
        }
    }
}
