package import CoveyGuestProtocol
package import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

extension NodeAgent {
    /// Starts an ssh server for one connection in a machine's guest.
    ///
    /// Nothing of it is recorded; it ends with ``ShellConnection/end()``, with the session, and with its client.
    /// Errors: ``ErrorCode/conflict`` where the machine does not run, ``ErrorCode/unsupported`` where its agent or tools
    /// disk has no server, ``ErrorCode/notFound`` for a user that it has not.
    package func shell(_ machine: MachineID, _ access: ShellAccess, id: String) async throws -> ShellConnection {
        let worker = try await runningWorker(machine)
        let (session, _) = try await worker.session(within: .seconds(60))
        guard session.hello.abilities.contains(.shell) else {
            throw CoveyError(
                .unsupported, "the guest agent is too old for SSH", remedy: "restart the VM",
                retryable: false)
        }
        let shell = GuestShell(access: access, hostKey: try await worker.hostKey())
        let environment = worker.vm.run?.environment ?? [:]
        // One after the other: the key exchanges of many at once keep a small guest's agent from its work.
        return try await shellTurns.run(machine) {
            var tries = 0
            while true {
                tries += 1
                let request = GuestExecRequest(
                    id: "\(GuestShell.idPrefix)\(id)-\(tries)",
                    program: Program(arguments: ["sshd"], environment: environment, standardInput: true), shell: shell)
                do {
                    return ShellConnection(session: session, stream: try await session.run(request))
                } catch let error as CoveyError where error.code == .deadline && tries < 3 {
                    // The server that may have been started ends, since nobody is attached to it.
                    continue
                }
            }
        }
    }
}

/// A connection to an ssh server in a guest.
package struct ShellConnection: Sendable {
    private let session: any GuestSession
    /// Its bytes: standard input and output.
    package let stream: any GuestExecStream

    init(session: any GuestSession, stream: any GuestExecStream) {
        self.session = session
        self.stream = stream
    }

    /// Ends it: the guest tells its sessions, and forgets it. Errors: the guest cannot be reached any more.
    package func end() async throws {
        try await withDeadline(.seconds(10), "closing \(stream.id)") { [stream] in
            try await stream.closeInput()
            while let output = try await stream.next() {
                if case .ended = output { break }
            }
        }
        try await session.acknowledge(stream.id)
    }
}
