import CoveyClient
import CoveyModel
import CoveyRepositories
import CoveyTesting
import Testing

@Suite(.timeLimit(.minutes(5))) struct RunStepsTests {
    private func request(_ image: String = "base", volumes: [VolumeMount] = []) -> MachineRequest {
        var request = MachineRequest(image: image)
        request.volumes = volumes
        return request
    }

    @Test("a missing image is pulled, and its entrypoint gets the arguments")
    func pull() async throws {
        try await TestServer.with { server in
            _ = try await server.addKernel()
            let (records, request) = (server.repositories, request("example.test/db:1"))
            #expect(
                await failure { try await server.call { try await $0.machines.create(request) } }?.code == .notFound)
            let steps = RunSteps(pulls: true, command: CommandOverride(arguments: ["-c", "fsync=off"]))
            async let made = server.call { try await $0.machines.create(request, steps: steps) }
            try await until { try await !records.images.list().items.isEmpty }
            let id = try await records.images.list().items[0].metadata.id
            try await records.images.updateStatus(id) {
                ($0.state, $0.configuration.entrypoint, $0.configuration.command) = (.ready, ["db"], ["serve"])
            }
            let pull = try #require(try await records.operations.latest(.buildImage, target: "\(id)"))
            try await records.operations.updateStatus(pull.metadata.id) { $0.state = .succeeded }
            #expect(try await made.subject.spec.program?.arguments == ["db", "-c", "fsync=off"])
            let own = RunSteps(command: CommandOverride(entrypoint: []))
            #expect(
                try await server.call { try await $0.machines.create(request, steps: own) }.subject.spec.program?
                    .arguments == ["serve"])
        }
    }

    @Test("volumes are created, but not by a dry run or a request that is refused")
    func volumes() async throws {
        try await TestServer.with { server in
            _ = (try await server.addKernel(), try await server.addImage("base"))
            let (data, steps) = (VolumeMount(volume: "data", path: "/data"), RunSteps(createsVolumes: true))
            var unknownKernel = request(volumes: [data])
            unknownKernel.kernel = "absent"
            let refused = [
                unknownKernel, request(volumes: [VolumeMount(volume: "data", path: "relative")]),
                request(volumes: [data, VolumeMount(volume: "absent", path: "/ro", readOnly: true)]),
            ]
            try await server.call { client in
                for (request, code) in zip(refused, [ErrorCode.notFound, .invalid, .notFound]) {
                    #expect(await failure { try await client.machines.create(request, steps: steps) }?.code == code)
                }
                _ = try await client.machines.create(request(volumes: [data]), steps: steps, dryRun: true)
                #expect(try await client.volumes.list().isEmpty)
                async let made = client.machines.create(request(volumes: [data]), steps: steps)
                let records = server.repositories
                try await until { try await !records.volumes.list().items.isEmpty }
                let id = try await client.volumes.get("data").metadata.id
                try await records.volumes.updateStatus(id) { $0.state = .ready }
                let creation = try #require(try await records.operations.latest(.createVolume, target: "\(id)"))
                try await records.operations.updateStatus(creation.metadata.id) { $0.state = .succeeded }
                #expect(try await made.subject.spec.volumeIDs == [id])
            }
        }
    }

    @Test("no blank volume shadows an unfinished one that is named by its id, and none is left on a node that is down")
    func noStrayVolume() async throws {
        try await TestCluster.with { cluster in
            try await cluster.addBase()
            let records = cluster.repositories
            let copy = try await records.volumes.create(
                .standard, name: "copy", spec: VolumeSpec(size: .mebibytes(64)), node: cluster.hosts[0].id,
                requestID: "copy")
            try await records.operations.updateStatus(copy.operation.metadata.id) { $0.state = .cancelled }
            let down = NodeID(high: 1, low: 2)
            try await records.nodes.claim("down", for: down)
            try await records.nodes.register(.simulated("down", id: down))
            let byID = request(volumes: [VolumeMount(volume: copy.volume.metadata.id.tail(8), path: "/data")])
            var elsewhere = request("busybox", volumes: [VolumeMount(volume: "new", path: "/data")])
            elsewhere.placement.node = "down"
            for (request, cause) in [
                (byID, "\(copy.operation.metadata.id) was cancelled"), (elsewhere, "node down is down"),
            ] {
                let error = await failure {
                    try await cluster.local {
                        try await $0.machines.create(request, steps: RunSteps(createsVolumes: true))
                    }
                }
                #expect(error?.message.contains(cause) == true, "\(error as Any)")
            }
            #expect(try await records.volumes.list().items.map(\.metadata.name) == ["copy"])
        }
    }

    @Test("each step needs the permission of its own method")
    func permissions() async throws {
        try await TestCluster.with { cluster in
            try await cluster.addBase()
            let token = try await cluster.token("vm:create volume:use", in: "default")
            let requests = [
                "volume:create": request(volumes: [VolumeMount(volume: "v", path: "/v")]),
                "image:create": request("example.test/db"),
            ]
            for (permission, request) in requests {
                let error = await failure {
                    try await cluster.remote(token) {
                        try await $0.machines.create(request, steps: RunSteps(pulls: true, createsVolumes: true))
                    }
                }
                #expect(error?.code == .denied && error?.message.contains(permission) == true, "\(error as Any)")
            }
        }
    }

    @Test("the exit code of a deleted VM is found by its id, in its own tenant only")
    func wait() async throws {
        try await TestCluster.with { cluster in
            let id = try await cluster.addMachine("job").metadata.id
            async let waited = cluster.local("team") { try await $0.machines.waitForExit("\(id)") }
            try await cluster.repositories.machines.updateStatus(id) { $0.exitCode = 3 }
            #expect(try await waited == 3)
            try await cluster.repositories.machines.remove(id)
            #expect(try await cluster.local("team") { try await $0.machines.waitForExit("\(id)") } == 3)
            #expect(
                await failure { try await cluster.local { try await $0.machines.waitForExit("\(id)") } }?.code
                    == .notFound)
        }
    }

    @Test(
        "a ready VM can be waited for if its image supplies a command, and not otherwise", arguments: [[], ["serve"]])
    func waitForImageCommand(command: [String]) async throws {
        try await TestServer.with { server in
            _ = (try await server.addKernel(), try await server.addImage("base"))
            let (records, request) = (server.repositories, request())
            let machine = try await server.call { try await $0.machines.create(request) }.subject
            try await records.images.updateStatus(#require(machine.spec.imageID)) {
                $0.configuration = ImageConfiguration(entrypoint: command)
            }
            try await records.machines.updateStatus(machine.metadata.id) {
                $0.phase = .running
                $0.conditions.set(Condition(type: "Ready", state: .yes, reason: "", message: "", since: records.now()))
            }
            async let code = server.call { try await $0.machines.waitForExit(machine.metadata.name) }
            if !command.isEmpty {
                // Nothing shows that a call has begun to wait. An early exit code would only weaken the test.
                try await Task.sleep(for: .milliseconds(300))
                try await records.machines.updateStatus(machine.metadata.id) { $0.exitCode = 3 }
            }
            do {
                let received = try await code
                #expect(received == 3)
            } catch let error as CoveyError { #expect(command.isEmpty && error.code == .conflict) }
        }
    }
}
