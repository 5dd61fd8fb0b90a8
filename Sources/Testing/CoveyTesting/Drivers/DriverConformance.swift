internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM

/// What every VMM driver has to do: the same checks for all of them. What only some can do is checked of those whose types
/// say so; the others have to refuse it.
package struct DriverConformance: Sendable {
    /// A claim about drivers.
    package struct Check: Sendable, CustomStringConvertible {
        /// The claim.
        package let description: String
        private let body: @Sendable (DriverBench) async throws -> Void

        init(_ claim: String, _ body: @escaping @Sendable (DriverBench) async throws -> Void) {
            description = claim
            self.body = body
        }

        /// Runs the check, and ends what it left. Errors: ``ExpectationFailure``; what the driver throws.
        package func run(_ bench: DriverBench) async throws {
            let outcome: Result<Void, any Error>
            do { outcome = .success(try await body(bench)) } catch { outcome = .failure(error) }
            try await bench.clear()
            try outcome.get()
            try await bench.expectNothing("after the check")
        }
    }

    /// All checks.
    package static let checks: [Check] = [
        Check("what it finds on this host agrees with what it offers") { bench in
            let facts = await bench.driver.fingerprint()
            try expectEqual(facts.driver, bench.driver.name)
            try expect(facts.available && facts.version != nil, "it is available: \(facts)")
            let chosen = try await bench.driver.accelerator(.auto)
            try expect(facts.accelerators.contains(chosen), "\(chosen) is one of \(facts.accelerators)")
        },
        Check("a machine stands still until it is let go, and each daemon that comes is told how it stands") { bench in
            let first = try await bench.driver.launch(bench.plan)
            let handle = first.handle
            try expectEqual(handle.driver, bench.driver.name)
            try expectEqual(handle.processName, bench.plan.processName)
            try expect(!handle.vmmVersion.isEmpty, "the handle says the version")
            await first.detach()
            try expectEqual(try await bench.rest(first), [], "what a machine says that was left")
            try expectEqual(try await bench.look(handle), .paused, "before it is let go")
            let second = try await bench.driver.adopt(handle)
            try await second.resume()
            await second.detach()
            try expectEqual(try await bench.look(handle), .resumed, "once it was let go")
            let third = try await bench.driver.adopt(handle)
            if let third = third as? any PausableVMM {
                for _ in 0..<2 { try await third.pause() }
                try expectEqual(try await bench.cpuEvents(third, count: 2), [.resumed, .paused], "a pause is reported")
                await third.detach()
                try expectEqual(try await bench.look(handle), .paused, "once it was paused")
                let fourth = try await bench.driver.adopt(handle)
                try await fourth.resume()
                try expectEqual(try await bench.cpuEvents(fourth, count: 2), [.paused, .resumed], "so is a resume")
                await fourth.detach()
                try expectEqual(try await bench.look(handle), .resumed, "once it goes on")
            } else {
                await third.detach()
            }
        },
        Check("the power button reaches the guest, and how that ended the machine is said") { bench in
            let machine = try await bench.running()
            try await bench.powerDown(machine)
            try await bench.refused(.notFound, by: "taking over a machine that has ended") {
                _ = try await bench.driver.adopt(machine.handle)
            }
        },
        Check("a process that is killed is said to have been, also to who comes later") { bench in
            let machine = try await bench.running()
            if let driver = bench.driver as? any RecollectingVMMDriver {
                try await bench.refused(.conflict, by: "asking how a machine ended that runs") {
                    _ = try await driver.lastEvents(machine.handle)
                }
            }
            try await bench.kill(machine)
            try expectEqual(try await bench.rest(machine).last, .exited(.signalled(9)))
            if let driver = bench.driver as? any RecollectingVMMDriver {
                try expectEqual(try await driver.lastEvents(machine.handle), [.exited(.signalled(9))])
            }
        },
        Check("destroying leaves nothing in whatever state the machine is, and can be repeated") { bench in
            for state in ["not let go", "running", "paused", "left alone", "ended"] {
                let machine = try await bench.driver.launch(bench.plan)
                if state == "running" || state == "paused" { try await machine.resume() }
                if state == "paused" { try await (machine as? any PausableVMM)?.pause() }
                if state == "left alone" { await machine.detach() }
                if state == "ended" { try await bench.kill(machine) }
                for _ in 0..<2 {
                    try await bench.driver.destroy(machine.handle)
                    try await bench.expectNothing("of a machine that was \(state)")
                }
            }
        },
        Check("a run is not started twice, and is found by its plan where its handle was lost") { bench in
            let machine = try await bench.driver.launch(bench.plan)
            await machine.detach()
            let files = try listFolder(bench.plan.runFolder).sorted()
            try await bench.refused(.conflict, by: "starting a run again") {
                _ = try await bench.driver.launch(bench.plan)
            }
            try expectEqual(try listFolder(bench.plan.runFolder).sorted(), files, "files of the first one")
            try expectEqual(try await bench.look(machine.handle), .paused, "the first one")
            let process = try unwrapped(try await bench.supervisor.processes().first, "the first one's process")
            try await bench.driver.destroy(
                MachineHandle(plan: bench.plan, driver: bench.driver.name, process: process.identity))
            try await bench.expectNothing("of a run whose handle was lost")
        },
        Check("a machine says what it uses while it is there") { bench in
            guard let machine = try await bench.running() as? any MeasuredVMM else { return }
            try expect(try await machine.figures().residentMemory.bytes > 0, "it has memory")
            try await bench.driver.destroy(machine.handle)
            try await bench.refused(.notFound, .unavailable, by: "measuring a machine that is gone") {
                _ = try await machine.figures()
            }
        },
        Check("a machine that was saved goes on where it is, and from the file in another process") { bench in
            guard let machine = try await bench.running() as? any SavingVMM else { return }
            var path = ""
            for name in ["first", "second"] {
                path = "\(bench.plan.runFolder)-\(name)"
                let file = SharedDescriptor(try openFile(path, [.readWrite, .create, .exclusive]))
                try await machine.save(to: file, within: .seconds(60))
                try await machine.resume()
            }
            try await bench.driver.destroy(machine.handle)
            let plan = changed(bench.plan) { $0.state = SavedState(path: path) }
            let second = try await bench.driver.launch(plan)
            try await second.resume()
            try await bench.powerDown(second)
        },
        Check("what it cannot do is refused before anything is made, with a driver that can") { bench in
            let facts = await bench.driver.fingerprint()
            let machine = try await bench.driver.launch(bench.plan)
            try await bench.driver.destroy(machine.handle)
            var wishes: [(String, LaunchPlan)] = []
            if !facts.accelerators.contains(.tcg) {
                wishes.append(("emulation", changed(bench.plan) { $0.accelerator = .tcg }))
            }
            if !(machine is any PluggingVMM) {
                wishes.append(("a place for a disk", changed(bench.plan) { $0.slots = 1 }))
            }
            if !(machine is any SavingVMM) {
                let state = SavedState(path: bench.plan.kernel)
                wishes.append(("going on from a file", changed(bench.plan) { $0.state = state }))
            }
            if !(machine is any TemplateVMM) {
                let memory = SharedDescriptor(try openFile("/dev/null", .readOnly))
                let state = SavedState(path: bench.plan.kernel, template: memory)
                wishes.append(("sharing memory", changed(bench.plan) { $0.state = state }))
            }
            for (wish, plan) in wishes {
                let error = try await bench.refused(.unsupported, by: wish) { _ = try await bench.driver.launch(plan) }
                try expect(error.remedy?.contains("--driver ") == true, "\(wish) is refused with a driver: \(error)")
                try await bench.expectNothing("after \(wish) was refused")
            }
        },
    ]

    private static func changed(_ plan: LaunchPlan, _ change: (inout LaunchPlan) -> Void) -> LaunchPlan {
        var plan = plan
        change(&plan)
        return plan
    }
}
