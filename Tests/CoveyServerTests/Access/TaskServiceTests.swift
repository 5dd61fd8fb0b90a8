import CoveyClient
import CoveyModel
import CoveyRepositories
import Testing

@Suite(.timeLimit(.minutes(10))) struct TaskServiceTests {
    private static func request(_ change: (inout TaskRequest) -> Void = { _ in }) -> TaskRequest {
        var request = TaskRequest(MachineRequest(image: "base"))
        (request.machine.name, request.machine.program) = ("t", Program(arguments: ["true"]))
        change(&request)
        return request
    }

    @Test("what could never run is refused at submission, and nothing is stored")
    func refusals() async throws {
        let cases: [(String, ErrorCode, TaskRequest)] = [
            ("not a valid minute", .invalid, Self.request { $0.options.schedule = TaskSchedule(cron: "61 * * * *") }),
            ("matches no date", .invalid, Self.request { $0.options.schedule = TaskSchedule(cron: "0 0 31 2 *") }),
            (
                "time zone", .invalid,
                Self.request { $0.options.schedule = TaskSchedule(cron: "@daily", timeZone: "Mars/Olympus") }
            ),
            ("after itself", .invalid, Self.request { $0.after = ["t"] }),
            ("absent", .notFound, Self.request { $0.after = ["absent"] }),
            ("absent", .notFound, Self.request { $0.machine.image = "absent" }),
            ("even if it were empty", .invalid, Self.request { $0.machine.placement.nodeLabels = ["gpu": "yes"] }),
            ("needs a command", .invalid, Self.request { $0.machine.program = nil }),
            ("restart policy", .invalid, Self.request { $0.machine.restart = .always }),
            ("exactly one", .invalid, Self.request { $0.pool = "p" }),
            (
                "by the snapshot", .invalid,
                Self.request { ($0.machine.image, $0.snapshot, $0.machine.cpus) = ("", "s", 2) }
            ),
            ("--count", .invalid, Self.request { $0.options.count = 0 }),
            ("absolute path", .invalid, Self.request { $0.options.collect = ["out"] }),
        ]
        try await TestCluster.with { cluster in
            try await cluster.addBase()
            for (text, code, request) in cases {
                let error = await failure { try await cluster.local { try await $0.tasks.submit(request) } }
                #expect(error?.code == code && error?.message.contains(text) == true, "\(text): \(error as Any)")
            }
            #expect(try await cluster.local { try await $0.tasks.list() } == [])
        }
    }

    @Test("a volume, network or snapshot that an unfinished task needs is not removed")
    func uses() async throws {
        try await TestCluster.with { cluster in
            try await cluster.addBase()
            let (repositories, node) = (cluster.repositories, cluster.hosts[0].id)
            let volume = try await repositories.volumes.create(
                .standard, name: "v", spec: VolumeSpec(size: .mebibytes(16)), node: node, requestID: "v")
            let network = try await repositories.networks.create(
                .standard, NetworkRequest(name: "n", block: AddressBlock("10.1.0.0/16")), requestID: "n")
            let machine = try await repositories.machines.create(
                .standard, name: "source", spec: MachineSpec(image: "base", wanted: .stopped), node: node,
                requestID: "m"
            ).machine
            _ = try await repositories.machines.updateStatus(machine.metadata.id) { status in
                (status.phase, status.runGeneration) = (.stopped, 1)
            }
            let snapshot = try await repositories.snapshots.create(
                of: machine.metadata.id, name: "s", drivers: [.qemu], requestID: "s")
            var spec = TaskSpec(program: Program(arguments: ["true"]), machine: MachineSpec(image: "base"))
            spec.machine.volumes = [
                VolumeMount(volume: "v", volumeID: volume.volume.metadata.id, path: "/v", readOnly: false)
            ]
            spec.machine.networks = [NetworkAttachment(network: "n", networkID: network.metadata.id)]
            (spec.snapshot, spec.options.schedule) = (snapshot.snapshot.metadata.id, TaskSchedule(cron: "@daily"))
            _ = try await repositories.tasks.create(.standard, name: "nightly", spec: spec, requestID: "t")
            let errors = [
                await failure { try await cluster.local { try await $0.volumes.delete("v") } },
                await failure { try await cluster.local { try await $0.networks.delete("n") } },
                await failure { try await cluster.local { try await $0.snapshots.delete("s") } },
            ]
            for error in errors {
                #expect(error?.code == .conflict && error?.message.contains("task nightly") == true, "\(error as Any)")
            }
        }
    }

    @Test("a submission is idempotent, keeps its image and kernel, and belongs to its tenant")
    func submission() async throws {
        try await TestCluster.with { cluster in
            try await cluster.addBase()
            let request = Self.request {
                ($0.options.timeoutMilliseconds, $0.options.collect) = (5000, ["/out"])
                $0.options.schedule = TaskSchedule(cron: "@daily", timeZone: "Europe/Berlin", overlap: .replace)
            }
            let first = try await cluster.local { try await $0.tasks.submit(request, requestID: "one") }
            #expect(
                try await cluster.local { try await $0.tasks.submit(request, requestID: "one") }.metadata.id
                    == first.metadata.id)
            #expect(
                try await cluster.repositories.tasks.get(first.metadata.id).spec == first.spec
                    && first.spec.options == request.options)
            #expect(await failure { try await cluster.local { try await $0.images.delete("base") } }?.code == .conflict)
            #expect(
                await failure { try await cluster.local { try await $0.kernels.delete("base") } }?.code == .conflict)
            let stranger = try await cluster.token("admin")
            #expect(
                await failure { try await cluster.remote(stranger) { try await $0.tasks.get("\(first.metadata.id)") } }?
                    .code
                    == .notFound)
            let lacking = try await cluster.token("task:* vm:create", in: nil)
            let pooled = Self.request { ($0.machine.image, $0.pool) = ("", "p") }
            #expect(
                await failure { try await cluster.remote(lacking) { try await $0.tasks.submit(pooled) } }?.code
                    == .denied
            )
        }
    }
}
