import CoveyModel
import CoveySystem
import CoveyVMM
import Glibc
import Testing

@testable import CoveyShares

@Suite(.timeLimit(.minutes(10))) struct VirtiofsdTests {
    private static func plan(_ folder: SharedFolder) throws -> SharePlan {
        SharePlan(
            folder, index: 2, of: try #require(MachineID("0198c000-1234-7abc-8def-0123456789ab")), run: 3,
            memory: .mebibytes(256), in: "/run/x")
    }

    @Test("a share's process is named by machine, run and place, and one run's names begin like no other run's")
    func names() throws {
        let plan = try Self.plan(SharedFolder(tag: "covey-share-2", hostPath: "/a,b", path: "/b"))
        #expect(plan.processName == "share-0198c000-1234-7abc-8def-0123456789ab-3-2")
        #expect(plan.socket == "/run/x/share2" && plan.tag == "covey-share-2")
        let id = try #require(MachineID("0198c000-1234-7abc-8def-0123456789ab"))
        #expect(!SharePlan.processes(of: id, run: 31).hasPrefix(SharePlan.processes(of: id, run: 3)))
    }

    @Test("virtiofsd serves what it is shown, with its user's rights, and names no path of the host's")
    func request() throws {
        let folder = SharedFolder(
            tag: "t", hostPath: "/home/a,b", path: "/b", readOnly: true, uid: 1000, gid: 100, groups: [4, 7])
        let served = ServedFolder(
            path: folder.hostPath, readOnly: true, users: [IDRange(inside: 0, outside: 1000, count: 1)],
            groups: [IDRange(inside: 0, outside: 100, count: 1)])
        let listener = SharedDescriptor(try openFile("/dev/null", .readOnly))
        let request = Virtiofsd.request(try Self.plan(folder), program: "/bin/v", .qemu, served, listener)
        #expect(
            request.arguments == [
                "/bin/v", "--fd=3", "-f", "-o", "source=/mnt", "-o", "sandbox=namespace", "-o", "cache=auto", "-o",
                "log_level=warn", "--rlimit-nofile=0",
            ])
        #expect(request.user == 1000 && request.groups == [4, 7] && request.serving == served)
        #expect(request.descriptors.map(\.number) == [3])
        #expect(request.limits.memory == .mebibytes(768))
    }

    @Test("the implementation is recognised by its version output")
    func flavor() {
        #expect(VirtiofsdFlavor(versionOutput: "virtiofsd version 7.2.22 (Debian 1:7.2+dfsg-7)\n") == .qemu)
        #expect(VirtiofsdFlavor(versionOutput: "virtiofsd 1.13.2\n") == .rust)
        #expect(VirtiofsdFlavor(versionOutput: "virtiofsd backend 1.10.0\n") == .rust)
    }

    @Test("where virtiofsd is missing, the error names the package")
    func missing() async throws {
        let server = Virtiofsd(supervisor: NoSupervisor(), programs: ["/nonexistent/virtiofsd"])
        let error = await #expect(throws: CoveyError.self) {
            try await server.serve(
                try Self.plan(SharedFolder(hostPath: "/a", path: "/b", uid: 1, gid: 1)))
        }
        #expect(error?.code == .unsupported)
        #expect(error?.remedy == "apt-get install virtiofsd (on Debian 12: qemu-system-common)")
    }

    @Test("a folder whose user is not known is served to nobody")
    func nobody() async throws {
        let server = Virtiofsd(supervisor: NoSupervisor(), programs: ["/bin/true"])
        let error = await #expect(throws: CoveyError.self) {
            try await server.serve(try Self.plan(SharedFolder(hostPath: "/a", path: "/b")))
        }
        #expect(error?.code == .internalError)
    }
}

@Suite(.timeLimit(.minutes(10))) struct SubordinateFilesTests {
    private static func files(_ text: String) throws -> (SubordinateFiles, String) {
        let path = "/tmp/cvy-subid-\(getpid())-\(UInt32.random(in: .min ... .max))"
        try writeFileAtomically(path, Array(text.utf8))
        return (SubordinateFiles(users: path, groups: path), path)
    }

    private static func ranges(_ text: String, of user: UInt32, group: UInt32? = nil) throws -> [[UInt32]] {
        let (files, path) = try files(text)
        defer { unlink(path) }
        let ranges = try group.map { try files.groups(of: user, with: $0) } ?? files.users(of: user)
        return ranges.map { [$0.inside, $0.outside, $0.count] }
    }

    @Test("a guest's root is the user, its others the user's further ids, by number or name, as many as a guest has")
    func maps() throws {
        let text = "other:200000:65536\n54321:300000:1000\nroot:1:1\n54321:400000:70000\n"
        #expect(try Self.ranges(text, of: 54_321) == [[0, 54_321, 1], [1, 300_000, 1000], [1001, 400_000, 64_535]])
        #expect(
            try Self.ranges(text, of: 54_321, group: 77) == [
                [0, 77, 1], [1, 300_000, 1000], [1001, 400_000, 64_535],
            ])
        #expect(try Self.ranges("nobody:500000:65536\n", of: 65_534) == [[0, 65_534, 1], [1, 500_000, 65_535]])
    }

    @Test("without further ids a guest's root is all that there is")
    func none() throws {
        #expect(try Self.ranges("", of: 54_321) == [[0, 54_321, 1]])
        let nowhere = SubordinateFiles(users: "/nonexistent/subuid", groups: "/nonexistent/subgid")
        #expect(try nowhere.users(of: 54_321) == [IDRange(inside: 0, outside: 54_321, count: 1)])
    }

    @Test("nobody gets root, himself twice or ids past the end, and nonsense is passed over")
    func nonsense() throws {
        let text =
            "54321:0:10\n54321:54000:1000\n54321:4294967295:2\n54321:x:1\n54321:1\n54321:60000:0\n54321:90000:5\n54321:90002:9\n"
        #expect(try Self.ranges(text, of: 54_321) == [[0, 54_321, 1], [1, 90_000, 5]])
    }

    @Test("of root, every id is itself")
    func root() throws {
        #expect(try Self.ranges("root:100000:65536\n", of: 0) == [[0, 0, .max]])
    }
}

/// Starts nothing.
private struct NoSupervisor: ProcessSupervisor {
    func spawn(_ request: SpawnRequest) async throws -> SupervisedProcess { throw CoveyError(.failure, "not here") }
    func processes() async throws -> [SupervisedProcess] { [] }
    func waitForExit(_ name: String) async throws -> SupervisedProcess.End { .unknown }
    func signal(_ name: String, _ signal: Int32) async throws {}
    func kill(_ name: String) async throws {}
    func forget(_ name: String) async throws {}
    func limitMemory(of name: String, to limit: ByteCount) {}

    func limitations() async throws -> [String] { [] }
}
