internal import CoveyClient
internal import CoveyModel

/// Imports Debian's kernel when the daemon refuses a VM because there is no kernel to boot.
struct MissingKernel: Sendable {
    @Boxed var request: MachineRequest
    let quiet: Bool
    /// A dry run imports nothing, and reports the missing kernel.
    var dryRun = false
    var steps = RunSteps()

    /// Calls `send`, which submits the request. If there is no kernel, imports one and calls `send` once more.
    func importing<Response>(_ client: CoveyClient, _ send: () async throws -> Response) async throws -> Response {
        do {
            return try await send()
        } catch let error as CoveyError where isSolvedByImport(error) {
            try await importDebian(client)
            return try await send()
        }
    }

    /// Creates the VM, after an import if there is no kernel.
    func createMachine(_ client: CoveyClient) async throws -> Mutation<VirtualMachine> {
        let made = try await importing(client) {
            try await client.machines.create(request, steps: steps, dryRun: dryRun)
        }
        await client.warnOfSeparateLocks(made.subject)
        return made
    }

    /// Imports the kernel ahead of many concurrent requests, so that one failure or one Ctrl-C stops them all.
    func importAhead(_ client: CoveyClient) async throws {
        do {
            _ = try await client.machines.create(request, steps: steps, dryRun: true)
        } catch let error as CoveyError {
            // The requests themselves report any other error, each with its VM's name.
            if isSolvedByImport(error) { try await importDebian(client) }
        }
    }

    /// Whether the daemon found no kernel for a request that names none.
    func isSolvedByImport(_ error: CoveyError) -> Bool {
        guard !dryRun, request.kernel == nil else { return false }
        return error.code == .notFound && error.resource == ResourceReference("kernel", "default")
    }

    private func importDebian(_ client: CoveyClient) async throws {
        do {
            try await removeFailedImports(client)
            let asked = try await client.kernels.importKernel(.debian)
            if !quiet { Standard.error("covey: there is no kernel yet; importing Debian's\n") }
            try await client.finishShowing(asked.operation, quiet: quiet)
        } catch let error as CoveyError where error.code == .conflict {
            // Another client is importing it. The daemon accepts the VM now, and starts it after that import.
        } catch let error as CoveyError where error.code != .cancelled {
            throw Self.explained(error)
        }
    }

    /// The daemon removes a failed import, unless it exits first. The record would then hold the name.
    private func removeFailedImports(_ client: CoveyClient) async throws {
        for kernel in try await client.kernels.list() {
            guard kernel.spec.source == "debian", kernel.status.state == .failed else { continue }
            do {
                let asked = try await client.kernels.delete(kernel.metadata.id.description)
                try await client.finishShowing(asked.operation, quiet: true)
            } catch let error as CoveyError where error.code == .notFound {
                // The daemon or another client was faster.
            }
        }
    }

    /// The error of an import, for a user who asked for a VM.
    static func explained(_ cause: CoveyError) -> CoveyError {
        var error = cause.with(context: "there is no kernel to boot, and Debian's could not be imported")
        if cause.code == .denied {
            error.remedy = "ask an administrator to run covey kernel share, after covey kernel import debian if needed"
        } else {
            let file = "to use a kernel package or file instead: covey kernel import FILE"
            error.remedy = cause.remedy.map { "\($0); \(file)" } ?? file
        }
        // Scripts rely on the exit code of a missing kernel, whatever prevented the import.
        error.code = .notFound
        // Without the resource, a missing tool on the host is not taken for a missing command in the VM.
        error.resource = nil
        return error
    }
}
