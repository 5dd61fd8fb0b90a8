import CoveyModel
import CoveySystem
import Glibc
import Testing

/// The host of a runner slot. It outlives the test process, so that the slot's next suite reuses its boot templates.
struct SharedHost: Sendable {
    /// The file that names the host's directory.
    private let record: String

    /// Nil without `COVEY_TEST_SLOT`, and in a run on another store.
    static var ofSlot: SharedHost? {
        guard let slot = getenv("COVEY_TEST_SLOT"), getenv("COVEY_TEST_STORE") == nil else { return nil }
        return SharedHost(record: "\(String(cString: slot))/host")
    }

    /// Adopts the slot's host, or starts one.
    func acquire() async throws -> TestHost {
        // A test process that crashed has not cleaned up, and has failed already.
        _ = await release()
        if let running = try await recorded() { return running }
        let created = try await attach("/tmp/cvy-m-\(UInt32.random(in: .min ... .max))")
        try writeFileAtomically(record, Array(created.folder.utf8))
        try await created.startWithKernel()
        return created
    }

    /// Deletes what a suite has created, and returns the leaks. A host with leaks is ended.
    func release() async -> [String] {
        do {
            if let host = try await recorded() { try await clean(host) }
            return []
        } catch {
            let problems = await end()
            return ["\(error)"] + problems
        }
    }

    /// Ends the host, if there is one, and returns the leaks.
    func end() async -> [String] {
        do {
            guard let host = try await recorded() else { return [] }
            try removeFile(record)
            // The daemon is another process's child. The host starts one of its own for the leak check.
            for pid in try daemons(host) { _ = kill(pid, SIGTERM) }
            let exited: Void? = try? await eventually("the shared daemon has exited", within: .seconds(60)) {
                try daemons(host).isEmpty
            }
            let problems = await host.end()
            return exited == nil ? ["the shared daemon ignored SIGTERM"] + problems : problems
        } catch { return ["\(error)"] }
    }

    private func recorded() async throws -> TestHost? {
        guard fileExists(record) else { return nil }
        return try await attach(try readText(record))
    }

    private func attach(_ directory: String) async throws -> TestHost {
        try await TestHost(
            wrapper: ["/usr/bin/timeout", "--foreground", HostNamespace.lifetime], folder: directory, networking: true)
    }

    /// The daemon's `timeout`, which forwards signals and exits only after the daemon has released its locks.
    private func daemons(_ host: TestHost) throws -> [Int32] {
        let arguments = ["daemon", "--root", host.root]
        return try HostProcess.all().filter { $0.program == "timeout" && Array($0.arguments.suffix(3)) == arguments }
            .map(\.pid)
    }

    private func clean(_ host: TestHost) async throws {
        for kind in ["service", "task", "pool", "vm", "snapshot", "volume", "image"] {
            let remove: [String] = kind == "task" || kind == "vm" ? [kind, "rm", "-f"] : [kind, "rm"]
            // A removal can fail while the daemon still deletes the resource or its user.
            try await eventually("every \(kind) of the suite is deleted", within: .seconds(60)) {
                let names = try await host.succeed(kind, "ls", "-q").lines.filter { $0 != "busybox" }
                for name in names { _ = try await host.run(remove + [name]) }
                return names.isEmpty
            }
        }
        var leaks: [String] = []
        do {
            try await eventually("nothing has leaked") {
                try await host.emptyTrash()
                leaks = try await host.succeed("doctor", "--leaks", "-q").lines
                leaks += try host.leftOfMachines()
                return leaks.isEmpty
            }
        } catch { throw CoveyError(.failure, "\(error): \(leaks)") }
        try await runScript(
            #"find "$1" -mindepth 1 -maxdepth 1 ! -name r ! -name daemon.log ! -name namespace -exec rm -rf {} +"#,
            host.folder)
    }
}

/// The runner runs this last in each slot that has a host.
@Suite("The shared host of a runner slot", .tags(.machine))
struct SharedHostTests {
    @Test("it ends without leaks")
    func end() async throws {
        let shared = try #require(SharedHost.ofSlot)
        let leaks = await shared.end()
        #expect(leaks.isEmpty, "\(leaks)")
    }
}
