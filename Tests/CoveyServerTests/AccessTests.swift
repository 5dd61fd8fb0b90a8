import CoreFoundation
import CoveyAPI
import CoveyClient
import CoveyModel
import CoveyRepositories
import CoveyServer
import CoveySystem
import Glibc
import Synchronization
import Testing

@Suite(.timeLimit(.minutes(10))) struct AccessTests {
    @Test("every method has a rule, and no rule is for a method that is not there")
    func rules() throws {
        let methods = Set(try APIDescriptors().methods.map(\.path))
        #expect(methods.count > 30)
        #expect(methods.subtracting(APIServices.rules.keys) == [])
        #expect(Set(APIServices.rules.keys).subtracting(methods) == [])
    }

    @Test("every request within a tenant carries it, and every mutation a request id")
    func scopes() throws {
        // The first message of these streams carries it one level down.
        let wrapped: Set = [
            "ExecRequest", "AttachRequest", "ConsoleRequest", "ImportKernelRequest", "RegisterImageRequest",
            "ImportSnapshotRequest", "ImportVolumeRequest", "UnpackRequest", "DialRequest", "OpenShellRequest",
            "WriteFileRequest",
        ]
        for method in try APIDescriptors().methods {
            guard let rule = APIServices.rules[method.path], rule.scope == .tenant else { continue }
            let name = method.input.split(separator: ".").last.map { String($0) } ?? ""
            if wrapped.contains(name) { continue }
            #expect(method.inputFields.contains("tenant"), "\(method.path)")
            if let main = rule.permissions.first, ![.read, .use].contains(main.verb),
                ![.token, .role].contains(main.kind)
            {
                #expect(method.inputFields.contains("request_id"), "\(method.path)")
            }
        }
    }

    @Test("the caller is the socket's peer, whatever the client says")
    func peer() async throws {
        try await TestServer.with { test in
            let identity = try await test.call { try await $0.access.whoAmI() }
            #expect(identity.subject == "uid:\(getuid())" && identity.grants.map(\.role) == [Role.clusterAdmin])
        }
    }

    @Test("a caller that calls too often is told so")
    func rateLimit() async throws {
        try await TestServer.with(limit: RateLimit(perSecond: 0.001, burst: 3)) { test in
            let error = await failure {
                try await test.call { client in
                    for _ in 0..<4 { _ = try await client.system.version() }
                }
            }
            #expect(error?.code == .exhausted)
            #expect(error?.remedy?.contains("api.rate-limit") == true)
        }
    }

    @Test("buckets fill with time, are one for each key, and are dropped when they are full")
    func buckets() {
        let limit = RateLimit(perSecond: 2, burst: 2)
        var buckets = TokenBuckets()
        for _ in 0..<2 {
            #expect(buckets.wait(for: "a", limit, at: .zero) == .zero)
            buckets.take("a", limit, at: .zero)
        }
        #expect(buckets.wait(for: "a", limit, at: .milliseconds(400)) == .milliseconds(100))
        #expect(buckets.wait(for: "b", limit, at: .milliseconds(400)) == .zero)
        #expect(buckets.wait(for: "a", limit, at: .milliseconds(500)) == .zero)
        for number in 0..<10_000 { buckets.take("\(number)", limit, at: .seconds(number)) }
        #expect(buckets.count <= 1024)
    }

    @Test("a request id that is no printable text is invalid, and so is a tenant that is no label")
    func badScope() async throws {
        try await TestServer.with { test in
            try await test.addMachine("web")
            try await test.call { client in
                #expect((await failure { try await client.machines.stop("web", requestID: "a b") })?.code == .invalid)
            }
            let foreign = await failure {
                try await CoveyClient.connect(to: test.endpoint, tenant: "Not a label") { try await $0.machines.list() }
            }
            #expect(foreign?.code == .invalid)
            let other = try await CoveyClient.connect(to: test.endpoint, tenant: "other") { client in
                try await client.machines.list()
            }
            #expect(other.isEmpty)
        }
    }

    @Test("a request of 8 MiB passes, one above the limit is refused")
    func bigMessages() async throws {
        try await TestServer.with { test in
            try await test.addMachine("web")
            for (size, code) in [(8 << 20, ErrorCode.invalid), (17 << 20, .exhausted)] {
                let error = await failure {
                    try await test.call { client in
                        try await client.execs.run(
                            "web", Program(arguments: [String(repeating: "x", count: size)])
                        ) { _ in }
                    }
                }
                // The first one is read and refused for its content.
                // For the second the stream is reset, which the client cannot tell from a lost connection.
                let isReset = code == .exhausted && [.unavailable, .outcomeUnknown].contains(error?.code)
                #expect(error?.code == code || isReset, "\(size)")
                #expect(error != nil)
            }
        }
    }
}

@Suite(.timeLimit(.minutes(10))) struct SocketTests {
    private func scratch() throws -> String {
        let folder = "/tmp/cvy-api-\(getpid())-\(UInt32.random(in: .min ... .max))"
        try makeFolder(folder)
        return folder
    }

    @Test("the socket has mode 0660 and its group from its first instant at its place")
    func mode() throws {
        let folder = try scratch()
        let socket = try ListeningSocket(path: "\(folder)/s.sock", group: getgid())
        var information = stat()
        #expect(lstat("\(folder)/s.sock", &information) == 0)
        #expect(information.st_mode & 0o777 == 0o660)
        #expect(information.st_gid == getgid())
        #expect(try listFolder(folder) == ["s.sock", "s.sock.lock"])
        try socket.remove()
        #expect(try listFolder(folder) == ["s.sock.lock"])
        try removeTree(folder)
    }

    @Test("a second daemon on one path is refused, and the first goes on")
    func second() async throws {
        try await TestServer.with { test in
            let other = try await TestServer(
                folder: parentFolder(test.settings.socket))
            let error = await failure { try await other.server.run() }
            #expect(error?.code == .conflict)
            #expect(try await test.call { try await $0.system.version() }.version == "1.2.3")
        }
    }

    @Test("a socket that was left behind is replaced")
    func stale() throws {
        let folder = try scratch()
        do { _ = try listenUnix("\(folder)/s.sock") }
        #expect(CoveyClient.unreachable(DaemonEndpoint(socket: "\(folder)/s.sock"))?.code == .unavailable)
        let socket = try ListeningSocket(path: "\(folder)/s.sock", group: nil)
        #expect(CoveyClient.unreachable(DaemonEndpoint(socket: "\(folder)/s.sock")) == nil)
        try socket.remove()
        try removeTree(folder)
    }

    @Test("a path that is too long is invalid, with what to do")
    func longPath() throws {
        let path = "/tmp/" + String(repeating: "x", count: 120)
        do {
            let socket = try ListeningSocket(path: path, group: nil)
            try socket.remove()
            Issue.record("the path is longer than the kernel takes")
        } catch let error as CoveyError {
            #expect(error.code == .invalid)
            #expect(error.remedy != nil)
        }
    }

    @Test("a daemon that does not respond is a timeout, with what to do")
    func silentDaemon() async throws {
        let path = "/tmp/cvy-api-silent-\(getpid()).sock"
        let listener = try listenUnix(path, backlog: 8)
        defer { unlink(path) }
        let error = await failure {
            try await CoveyClient.connect(to: DaemonEndpoint(socket: path), timeout: .milliseconds(200)) {
                try await $0.system.version()
            }
        }
        try listener.close()
        #expect(error?.code == .deadline)
        #expect(error?.remedy?.contains("covey operation ls") == true)
    }

    @Test("no daemon is unavailable, with what to do")
    func noDaemon() async {
        let error = await failure {
            try await CoveyClient.connect(to: DaemonEndpoint(socket: "/tmp/cvy-api-nobody.sock")) {
                try await $0.system.version()
            }
        }
        #expect(error?.code == .unavailable)
        #expect(error?.message == "the covey daemon is not running at unix:/tmp/cvy-api-nobody.sock")
        #expect(error?.remedy?.contains("covey daemon") == true)
    }
}
