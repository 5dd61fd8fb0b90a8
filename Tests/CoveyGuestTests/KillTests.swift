import CoveyGuestProtocol
import CoveyModel
import Testing

@Suite(.timeLimit(.minutes(5))) struct GuestKillTests {
    @Test("a shutdown without a grace period cuts short one that waits for a process")
    func killDuringStop() async throws {
        try await withAgent { agent in
            let session = try await agent.idle()
            let stubborn = Program(arguments: ["sh", "-c", "exec sleep 1000"])
            try await session.start(GuestExecRequest(id: "stubborn", program: stubborn))
            try await session.shutdown(.powerOff, grace: .seconds(3600))
            try await session.flush(within: .seconds(60))
            try await session.shutdown(.powerOff, grace: .zero)
            while !agent.record.all.contains("end powerOff") { try await session.ping() }
            #expect(Set(agent.record.all) == ["configure h", "begin powerOff", "flush", "end powerOff"])
        }
    }

    @Test("a task's command gets the stop signal")
    func command() async throws {
        try await withAgent { agent in
            let session = try await agent.idle()
            var request = GuestExecRequest(id: "task", program: Program(arguments: ["sleep", "1000"]))
            request.isCommand = true
            try await session.start(request)
            try await session.shutdown(.powerOff, grace: .seconds(3600))
            for await event in session.events where event == .execEnded(id: "task", .signalled(15)) { return }
            Issue.record("the command was not signalled")
        }
    }
}
