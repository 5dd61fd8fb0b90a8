internal import CoveyModel
internal import CoveySystem
package import CoveyVMM

/// A driver with a machine that it can run, for one check.
package struct DriverBench: Sendable {
    /// The driver.
    let driver: any VMMDriver
    /// Who has the driver's processes.
    let supervisor: any ProcessSupervisor
    /// The machine; nothing is in its run's folder.
    let plan: LaunchPlan
    private let untilListening: @Sendable (String) async throws -> Void
    private let play: @Sendable (String) async throws -> Void

    /// Makes a bench.
    ///
    /// - Parameters:
    ///   - untilListening: Returns once the guest of a process hears its power button.
    ///   - play: Does what the guest of a process does when it has heard it, where no real one is there.
    package init(
        _ driver: any VMMDriver, _ supervisor: any ProcessSupervisor, _ plan: LaunchPlan,
        untilListening: @escaping @Sendable (String) async throws -> Void = { _ in },
        play: @escaping @Sendable (String) async throws -> Void = { _ in }
    ) {
        self.driver = driver
        self.supervisor = supervisor
        self.plan = plan
        self.untilListening = untilListening
        self.play = play
    }

    /// Launches the machine and lets it go until its guest hears its power button.
    func running() async throws -> any RunningVMM {
        let machine = try await driver.launch(plan)
        try await machine.resume()
        try await untilListening(machine.handle.processName)
        return machine
    }

    /// Presses the power button, and expects that the guest ends the machine.
    func powerDown(_ machine: any RunningVMM) async throws {
        try await machine.powerDown()
        try await play(machine.handle.processName)
        let last = Array(try await rest(machine).suffix(2))
        // Some guests can end their machine by a reset alone.
        try expect(
            last == [.guestPoweredOff, .exited(.exited(0))] || last == [.guestReset, .exited(.exited(0))],
            "the guest ended it: \(last)")
    }

    /// Kills the machine's process, and waits for its end.
    func kill(_ machine: any RunningVMM) async throws {
        let name = machine.handle.processName
        try await supervisor.kill(name)
        _ = try await withDeadline(.seconds(60), "the end of \(name)") { [supervisor] in
            try await supervisor.waitForExit(name)
        }
    }

    /// Takes the machine over and leaves it again. Returns what is said of its CPUs.
    func look(_ handle: MachineHandle) async throws -> VMMEvent? {
        let machine = try await driver.adopt(handle)
        let first = try await withDeadline(.seconds(60), "the first event") {
            var events = machine.events.makeAsyncIterator()
            return await events.next()
        }
        await machine.detach()
        return first
    }

    /// The next reports of paused or resumed vCPUs.
    func cpuEvents(_ machine: any RunningVMM, count: Int) async throws -> [VMMEvent] {
        try await withDeadline(.seconds(60), "a report of the vCPUs' state") {
            await machine.events.filter { $0 == .paused || $0 == .resumed }.prefix(count).reduce([]) { $0 + [$1] }
        }
    }

    /// All events until the end.
    func rest(_ machine: any RunningVMM) async throws -> [VMMEvent] {
        try await withDeadline(.seconds(60), "the end of the events") {
            var events: [VMMEvent] = []
            for await event in machine.events { events.append(event) }
            return events
        }
    }

    /// Throws where the body does not fail with one of some codes. Returns the error.
    @discardableResult
    func refused(
        _ codes: ErrorCode..., by what: String, line: Int = #line, _ body: () async throws -> Void
    ) async throws -> CoveyError {
        do { try await body() } catch {
            let error = CoveyError.wrapping(error)
            try expect(codes.contains(error.code), "\(what) fails with \(codes), not \(error)", line: line)
            return error
        }
        throw ExpectationFailure(description: "\(what): nothing was thrown (line \(line))")
    }

    /// Expects neither files nor processes of the machine.
    func expectNothing(_ when: String) async throws {
        try expectEqual(try await supervisor.processes().map(\.name), [], "processes \(when)")
        try expectEqual(try listFolder(plan.runFolder), [], "files \(when)")
        try expect(!fileExists(plan.memoryFile), "no memory \(when)")
    }

    /// Ends what a check has left.
    func clear() async throws {
        for process in try await supervisor.processes() {
            var handle = MachineHandle(plan: plan, driver: driver.name, process: process.identity)
            handle.processName = process.name
            try await driver.destroy(handle)
        }
    }
}
