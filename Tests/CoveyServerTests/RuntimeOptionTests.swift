import CoveyAPI
import CoveyClient
import CoveyModel
import CoveyRepositories
import CoveyServer
import Testing

@Suite(.timeLimit(.minutes(10))) struct RuntimeOptionTests {
    static var everything: RuntimeOptions {
        var runtime = RuntimeOptions()
        runtime.user = "app:app"
        runtime.workingDirectory = "/srv"
        runtime.hostname = "db.example.test"
        runtime.tmpfs = [TmpfsMount(path: "/run", options: ["size=1m", "exec"]), TmpfsMount(path: "/dev/shm")]
        runtime.ulimits = [ResourceLimit(name: "memlock", soft: 1, hard: -1)]
        runtime.sysctls = ["net.core.somaxconn": "99"]
        runtime.stopSignal = "SIGRTMIN+3"
        runtime.noInit = true
        runtime.unseededPaths = ["/data"]
        var confinement = Confinement()
        confinement.appliesAlone = true
        confinement.droppedCapabilities = ["ALL"]
        confinement.pidsLimit = 9
        runtime.confinement = confinement
        return runtime
    }

    @Test("runtime options are stored as given, and impossible ones are refused with a remedy")
    func validation() async throws {
        try await TestServer.with { test in
            _ = try await test.addKernel()
            _ = try await test.addImage()
            try await test.call { client in
                var request = MachineRequest(image: "debian")
                request.scratch = ScratchDisk(size: .mebibytes(64), path: "/scratch")
                request.runtime = Self.everything
                let made = try await client.machines.create(request).subject
                #expect(try await client.machines.get(made.metadata.name).spec.runtime == Self.everything)
                let mistakes: [(String, (inout RuntimeOptions) -> Void)] = [
                    ("user", { $0.user = "" }), ("not absolute", { $0.workingDirectory = "srv" }),
                    ("host name", { $0.hostname = "a b" }), ("unknown signal", { $0.stopSignal = "SIGNOPE" }),
                    ("sysctl", { $0.sysctls = ["../../etc/passwd": "x"] }), ("sysctl", { $0.sysctls = ["vm.x": ""] }),
                    ("/proc", { $0.tmpfs[0].path = "/proc" }), ("two file systems", { $0.tmpfs[0].path = "/scratch/" }),
                    ("option", { $0.tmpfs[0].options = ["bind"] }), ("out of range", { $0.ulimits[0].hard = 0 }),
                    ("capability", { $0.confinement?.addedCapabilities = ["NOPE"] }),
                ]
                for (words, mistake) in mistakes {
                    var runtime = Self.everything
                    mistake(&runtime)
                    request.runtime = runtime
                    let error = await failure { try await client.machines.create(request) }
                    #expect(error?.code == .invalid && error?.remedy != nil, "\(words)")
                    #expect(error?.message.contains(words) == true, "\(words)")
                }
            }
        }
    }

    @Test("a VM gets its image's health check unless the request replaces, changes or removes it")
    func imageHealth() async throws {
        try await TestServer.with { test in
            let probe = Probe(.exec(["check"]), period: .seconds(30))
            _ = try await test.addKernel()
            _ = try await test.addImage("unchecked")
            let image = try await test.addImage()
            _ = try await test.repositories.images.updateStatus(image.metadata.id) {
                $0.configuration.healthCheck = probe
            }
            try await test.call { client in
                var request = MachineRequest(image: "debian")
                #expect(try await client.machines.create(request).subject.spec.health == HealthCheck(probe))
                request.imageHealth = .removal
                #expect(try await client.machines.create(request).subject.spec.health == nil)
                request.imageHealth = HealthChange()
                request.imageHealth?.period = .seconds(2)
                let faster = try await client.machines.create(request).subject.spec.health
                #expect(faster?.probe == Probe(probe.action, period: .seconds(2)))
                request.image = "unchecked"
                #expect((await failure { try await client.machines.create(request) })?.code == .invalid)
                request = MachineRequest(image: "debian")
                request.health = HealthCheck(Probe(.tcp(port: 80)))
                #expect(try await client.machines.create(request).subject.spec.health == request.health)
            }
        }
    }
}
