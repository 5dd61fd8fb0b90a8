import CoveyClient
import CoveyModel
import CoveyRepositories
import Testing

@Suite(.timeLimit(.minutes(10))) struct ClaimTests {
    private func request(_ name: String, claims: Bool = true, port: String = "8080:80") -> MachineRequest {
        var request = MachineRequest(image: "debian")
        (request.name, request.noStart, request.claimsAtStart) = (name, true, claims)
        (request.ports, request.volumes) = (
            PublishedPort.list(port) ?? [], [VolumeMount(volume: "data", path: "/data")]
        )
        return request
    }

    @Test("a port and a volume pass to the VM that starts, but never from one that runs or is about to")
    func handover() async throws {
        try await TestServer.withNetworks { test, client in
            try await test.addVolume()
            let old = try await client.machines.create(request("old")).subject.metadata.id
            let new = try await client.machines.create(request("new")).subject.spec
            #expect(new.volumes.isEmpty && new.ports.isEmpty && new.declaredVolumes.count == 1)
            _ = try await client.machines.start("old")
            for phase in [MachinePhase.stopped, .running] {
                try await test.repositories.machines.updateStatus(old) { $0.phase = phase }
                #expect(await failure { try await client.machines.start("new") }?.code == .conflict)
            }
            #expect(try await client.machines.get("new").spec == new)
            _ = try await client.machines.stop("old")
            try await test.repositories.machines.updateStatus(old) { $0.phase = .stopped }
            #expect(try await client.machines.start("new").subject.status.ports == ["8080:80"])
            #expect(try await client.volumes.get("data").spec.attachments.map(\.name) == ["new"])
            #expect(await failure { try await client.machines.restart("old") }?.code == .conflict)

            try await test.repositories.machines.remove(client.machines.get("new").metadata.id)
            #expect(
                await failure { try await client.volumes.delete("data") }?.message == "volume data is used by vm old")
            var change = MachineChange()
            change.detach = ["data"]
            #expect(try await client.machines.update("old", change).spec.declaredVolumes.isEmpty)
            #expect(try await client.volumes.delete("data").subject.spec.deleting)
        }
    }

    @Test("a VM without the option keeps what it has")
    func kept() async throws {
        try await TestServer.withNetworks { test, client in
            try await test.addVolume()
            let owner = try await client.machines.create(request("owner", claims: false)).subject.spec
            _ = try await client.machines.create(request("other"))
            #expect(await failure { try await client.machines.start("other") }?.code == .conflict)
            #expect(try await client.machines.get("owner").spec == owner)
        }
    }

    @Test("free ports differ, are in the tenants' range, and are the same for a repeated request")
    func freePorts() async throws {
        try await TestServer.withNetworks { test, client in
            try await test.addVolume()
            try await test.repositories.images.updateStatus(client.images.get("debian").metadata.id) {
                $0.configuration.exposedPorts = ["80/tcp", "53/udp"]
            }
            var wanted = request("web", port: "80-81")
            wanted.publishesAll = true
            let ports = try await client.machines.create(wanted, requestID: "once").subject.spec.ports
            #expect(ports.map(\.guestPort) == [80, 81, 53] && ports[0].hostPort != ports[1].hostPort)
            #expect(ports.allSatisfy { Permission.tenantPorts.contains($0.hostPort) })
            #expect(try await client.machines.create(wanted, requestID: "once").subject.spec.ports == ports)
            (wanted.name, wanted.clusterPorts) = ("other", wanted.ports)
            #expect(await failure { try await client.machines.create(wanted) }?.code == .invalid)
        }
    }
}
