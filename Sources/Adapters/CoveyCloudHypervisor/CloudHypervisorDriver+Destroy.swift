internal import CoveyModel
internal import CoveySystem
package import CoveyVMM
internal import Glibc

extension CloudHypervisorDriver {
    package func destroy(_ handle: MachineHandle) async throws {
        if let process = try await process(handle.processName) {
            // A daemon that died between launch and handle knows but the name, which no other run has.
            guard handle.process.pid == 0 || process.identity == handle.process else {
                throw CoveyError(
                    .conflict,
                    "\(handle.processName) is process \(process.identity.pid), but its handle records "
                        + "\(handle.process.pid)")
            }
            try await end(handle.processName)
        } else {
            // The guard does not know it, so nobody may run under this handle.
            try await endUnsupervised(handle.process)
        }
        try await pool.run {
            let folder = parentFolder(handle.controlSocket)
            try removeFile(handle.controlSocket)
            try removeFile("\(folder)/errors")
            try removeTree(LaunchPlan.ownFolder(in: folder))
        }
    }

    /// Kills a process, waits until it is gone, and has it forgotten; one that is not there is no error.
    func end(_ name: String) async throws {
        try await ignoringUnknown {
            try await withDeadline(deadlines.supervisor, "killing \(name)") { [supervisor] in
                try await supervisor.kill(name)
            }
        }
        try await ignoringUnknown {
            _ = try await withDeadline(deadlines.end, "waiting for \(name) to exit after SIGKILL") { [supervisor] in
                try await supervisor.waitForExit(name)
            }
        }
        try await ignoringUnknown {
            try await withDeadline(deadlines.supervisor, "unregistering \(name)") { [supervisor] in
                try await supervisor.forget(name)
            }
        }
    }

    private func ignoringUnknown(_ body: () async throws -> Void) async throws {
        do { try await body() } catch let error as CoveyError where error.code == .notFound {}
    }

    /// Kills the process of an identity, where it runs, and waits until it is gone.
    private func endUnsupervised(_ identity: ProcessIdentity) async throws {
        let found = try await pool.run { () throws(SystemError) -> SharedProcess? in
            guard identity.pid > 1, try currentBootID() == identity.bootID else { return nil }
            do throws(SystemError) {
                let process = SharedProcess(try ProcessDescriptor(pid: identity.pid))
                // Looked at once it is held, so that the pid cannot have changed hands between.
                guard ProcessFacts(pid: identity.pid)?.startTime == identity.startTime else { return nil }
                try process.descriptor.send(SIGKILL)
                return process
            } catch {
                if error.isErrno(ESRCH) { return nil }
                throw error
            }
        }
        guard let found else { return }
        try await withDeadline(deadlines.end, "waiting for process \(identity.pid) to exit after SIGKILL") {
            [reactor] in
            try await reactor.readable(found.descriptor.raw)
        }
    }
}

private final class SharedProcess: Sendable {
    let descriptor: ProcessDescriptor

    init(_ descriptor: consuming ProcessDescriptor) { self.descriptor = descriptor }
}
