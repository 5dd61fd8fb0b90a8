import CoveyControl
import CoveyModel
import CoveyTesting
import Glibc
import Testing

@Suite("The service planner") struct ServicePlannerTests {
    @Test(
        "a version that fails is rolled back, and costs at most one replica", arguments: ["never", "crash"],
        [false, true])
    func rollback(image: String, hasData: Bool) throws {
        var world = try ServiceWorld(replicas: 3, hasData: hasData)
        world.update(image)
        try world.settle()
        #expect(world.images == ["app", "app", "app"])
        #expect(world.created == (hasData ? 5 : 4))
        #expect(world.spec.failure?.contains(image == "never" ? "no progress for 30s" : "has failed") == true)
    }

    @Test("a new leader repeats the minimum ready time, and each step of a departure has a limit")
    func waits() throws {
        var world = try ServiceWorld(replicas: 1)
        world.drains = false
        world.update("next")
        try world.pass(11)
        world.planner = ServicePlanner()
        let steps: [(seconds: Int, ServiceMembership.Departure?)] = [
            (10, nil), (21, .withdrawing), (31, .draining), (1, .stopping),
        ]
        for (seconds, departure) in steps {
            try world.pass(seconds)
            #expect(world.state.replicas.first?.spec.service?.departure == departure)
        }
        try world.settle()
        #expect(world.images == ["next"])
    }

    @Test("a replica is replaced after its node's announced outage, unless it has data", arguments: [false, true])
    func silence(hasData: Bool) throws {
        var world = try ServiceWorld(replicas: 3, hasData: hasData)
        world.silence(2, announcing: .seconds(60))
        try world.pass(59)
        #expect(world.created == 3)
        try world.pass(30)
        #expect(world.state.service.status.ready == (hasData ? 2 : 3))
        world.state.silentNodes = [:]
        try world.settle()
        #expect(world.state.replicas.count == 3)
        #expect(world.created == (hasData ? 3 : 4))
    }

    @Test(
        "a ready replica stays while the one that would serve in its place is unproven",
        arguments: [147_149_629_452_395, 147_149_629_452_822, 147_149_629_452_928] as [UInt64])
    func unproven(seed: UInt64) throws { try history(seed) }

    @Test("generated histories keep the bounds on ready and total replicas, and converge")
    func histories() throws {
        for seed in getenv("COVEY_SOAK") == nil ? 0..<25 : (TestSeed.value >> 16)..<(TestSeed.value >> 16) + 2000 {
            do { try history(seed) } catch { throw CoveyError(.failure, "seed \(seed): \(error)") }
        }
    }

    private func history(_ seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        func pick(_ range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &random) }
        var world = try ServiceWorld(replicas: pick(1...4), hasData: seed % 3 == 0)
        for _ in 0..<20 {
            switch pick(0...(seed % 2 == 0 ? 6 : 9)) {
            case 0, 1: world.update(["app", "app", "never", "crash"][pick(0...3)])
            case 2: if world.spec.previous != nil { try world.rollBack() }
            case 3: world.scale(to: pick(0...5))
            case 4: world.drain(pick(1...3))
            case 5: world.state.closedNodes = []
            case 6:
                try world.tick(actions: pick(0...1))
                world.planner = ServicePlanner()
            case 7: world.silence(pick(1...3))
            default: world.state.silentNodes = [:]
            }
            try world.pass(pick(0...25))
        }
        world.state.silentNodes = [:]
        world.update("last")
        try world.settle()
        #expect(
            world.images == Array(repeating: "last", count: world.spec.replicas),
            "seed \(seed): \(world.spec.failure ?? "")")
    }
}
