import CoveyAPI
import CoveyClient
import CoveyModel
import CoveyRepositories
import CoveyServer
import GRPCCore
import GRPCInProcessTransport
import Glibc
import Testing

@Suite("Shared folders of a request", .timeLimit(.minutes(10))) struct ShareServiceTests {
    private static func request(_ shares: [SharedFolder], _ change: (inout MachineRequest) -> Void = { _ in })
        -> MachineRequest
    {
        var request = MachineRequest(image: "busybox")
        request.shares = shares
        change(&request)
        return request
    }

    @Test("a folder is stored with the rights that the kernel knows of the caller, whatever the request says")
    func rights() async throws {
        try await TestServer.with { test in
            try await test.addKernel()
            let lie = SharedFolder(
                tag: "covey-root", hostPath: "/srv/a", path: "/src/", readOnly: true, uid: 4711, gid: 4712,
                groups: [4713])
            let made = try await test.call {
                try await $0.machines.create(Self.request([lie, SharedFolder(hostPath: "/srv/b", path: "/b")]))
            }
            var groups = [gid_t](repeating: 0, count: 1024)
            let count = Int(getgroups(Int32(groups.count), &groups))
            let first = SharedFolder(
                tag: "covey-share-0", hostPath: "/srv/a", path: "/src", readOnly: true, uid: geteuid(), gid: getegid(),
                groups: Array(groups.prefix(count)))
            #expect(made.subject.spec.shares.first == first)
            #expect(made.subject.spec.shares.map(\.tag) == ["covey-share-0", "covey-share-1"])
            let stored = try await test.repositories.machines.get(made.subject.metadata.id)
            #expect(stored.spec.shares == made.subject.spec.shares)
            let refusal = await failure {
                try await test.call {
                    var change = MachineChange()
                    change.life.onExpiry = .suspend
                    return try await $0.machines.change(stored.metadata.name, change)
                }
            }
            #expect(refusal?.remedy == "use --on-expiry stop")
        }
    }

    @Test("what cannot be shared is refused before anything is made, and the error says why")
    func refusals() async throws {
        try await TestServer.with { test in
            try await test.addKernel()
            func code(
                _ shares: [(String, String)], _ change: (inout MachineRequest) -> Void = { _ in }
            ) async -> CoveyError? {
                let folders = shares.map { SharedFolder(hostPath: $0.0, path: $0.1) }
                let request = Self.request(folders, change)
                return await failure { try await test.call { try await $0.machines.create(request) } }
            }
            #expect(await code([("relative", "/b")])?.code == .invalid)
            #expect(await code([("", "/b")])?.code == .invalid)
            #expect(await code([("/a", "/")])?.message == "the path \"/\" of shared directory /a is not valid")
            #expect(await code([("/a", "b")])?.code == .invalid)
            #expect(await code([("/a", "/proc/x")])?.code == .invalid)
            #expect(
                await code([("/a", "/b"), ("/c", "/b/")])?.message == "two file systems are mounted at /b")
            #expect(await code([("/a", "/scratch")]) { $0.scratch = ScratchDisk("64M") }?.code == .invalid)
            #expect(await code((0...SharedFolder.limit).map { ("/a", "/b\($0)") })?.code == .invalid)
            #expect(await code([("/a", "/b")]) { $0.onExpiry = .suspend }?.remedy == "use --on-expiry stop")
            let driver = await code([("/a", "/b")]) { $0.driver = .firecracker }
            #expect(driver?.code == .unsupported)
            #expect(driver?.message == "the firecracker driver does not support shared directories")
            #expect(driver?.remedy?.contains("qemu") == true && driver?.remedy?.contains("covey cp") == true)
            #expect(try await test.repositories.machines.list(.standard).items.isEmpty)
        }
    }

    @Test("a caller who did not come by the host's own socket shares nothing, whatever it says of itself")
    func remote() async throws {
        let test = try await TestServer(
            folder: "/tmp/cvy-api-none")
        try await test.addKernel()
        let transport = InProcessTransport()
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await test.server.run(transport: transport.server, as: Caller(uid: 0)) }
            try await withGRPCClient(transport: transport.client) { client in
                let machines = Covey_V1_VirtualMachines.Client(wrapping: client)
                let message = Covey_V1_CreateVirtualMachineRequest(
                    Self.request([SharedFolder(hostPath: "/a", path: "/b")]), tenant: "", requestID: "r")
                let error = await #expect(throws: RPCError.self) {
                    _ = try await machines.create(message, metadata: [CallChain.rightsKey: "0 0"])
                }
                #expect(error?.code == .permissionDenied)
                #expect(error?.message.contains("Unix socket") == true, "\(String(describing: error))")
            }
            test.server.beginShutdown()
            try await group.waitForAll()
        }
    }

    @Test("rights travel as text; what is none is nobody's")
    func text() {
        let rights = HostRights(uid: 1000, gid: 100, groups: [4, 24])
        #expect(rights.text == "1000 100 4 24")
        #expect(HostRights(rights.text) == rights)
        #expect(HostRights("1000 100") == HostRights(uid: 1000, gid: 100, groups: []))
        for text in ["", "1000", "1000 x", "-1 5", "1000 100 4294967296"] {
            #expect(HostRights(text) == nil, "\(text)")
        }
    }
}
