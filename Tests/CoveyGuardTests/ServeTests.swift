import CoveyGuardClient
import CoveyModel
import CoveySystem
import CoveyVMM
import Glibc
import Testing

@Suite("A process that serves a folder") struct ServeTests {
    private static let user: UInt32 = 54_321
    private static let group: UInt32 = 54_322
    /// The host's ids of a guest's users beside root.
    private static let further: UInt32 = 1_900_000_000

    /// A script that serves a folder of its user's.
    private static func script(
        _ fixture: GuardFixture, _ script: String, folder: String? = nil, readOnly: Bool = false, groups: [UInt32] = []
    ) throws -> SpawnRequest {
        var request = try fixture.script("server", script)
        request.user = user
        request.groups = groups
        request.isolatesNetwork = true
        request.serving = ServedFolder(
            path: folder ?? "\(fixture.folder)/shared", readOnly: readOnly,
            users: [
                IDRange(inside: 0, outside: user, count: 1), IDRange(inside: 1, outside: further, count: 100),
            ],
            groups: [
                IDRange(inside: 0, outside: group, count: 1), IDRange(inside: 1, outside: further, count: 100),
            ])
        return request
    }

    /// A folder that its user can read, with a file of root's alone in it.
    private static func makeFolders(_ fixture: GuardFixture) throws -> String {
        let shared = "\(fixture.folder)/shared"
        try check("chmod") { chmod(fixture.folder, 0o755) }
        try makeFolder(shared, mode: 0o755)
        try check("chown") { chown(shared, user, group) }
        try writeFileAtomically("\(shared)/own", Array("own\n".utf8), mode: 0o600)
        try check("chown") { chown("\(shared)/own", user, group) }
        try writeFileAtomically("\(shared)/of-root", Array("secret\n".utf8), mode: 0o600)
        return shared
    }

    private static func facts(_ path: String) throws -> [UInt32] {
        var information = stat()
        try check("lstat", path) { lstat(path, &information) }
        return [information.st_uid, information.st_gid]
    }

    private static func end(_ fixture: GuardFixture) async throws -> String {
        #expect(try await fixture.client.waitForExit("server") == .known(.exited(0)))
        return try fixture.output("server")
    }

    @Test("it has its user's rights and no more: files are its user's, and what is root's alone stays closed to it")
    func rights() async throws {
        try await GuardFixture.with { fixture in
            let shared = try Self.makeFolders(fixture)
            let request = try Self.script(
                fixture,
                """
                id -u; id -g; cat /mnt/own; cat /mnt/of-root 2>/dev/null || echo closed; cat /etc/shadow 2>/dev/null || echo closed
                echo new > /mnt/new; echo other > /mnt/other; chown 5:6 /mnt/other && echo given
                chown 200 /mnt/new 2>/dev/null || echo no such user; chmod 4755 /mnt/new 2>/dev/null || echo no setuid
                mknod /mnt/device b 8 0 2>/dev/null || echo no device
                """)
            _ = try await fixture.client.spawn(request)
            let lines = try await Self.end(fixture).split(separator: "\n")
            #expect(
                lines == [
                    "0", "0", "own", "closed", "closed", "given", "no such user", "no setuid", "no device",
                ])
            #expect(try Self.facts("\(shared)/new") == [Self.user, Self.group])
            #expect(try Self.facts("\(shared)/other") == [Self.further + 4, Self.further + 5])
            try await fixture.client.forget("server")
        }
    }

    @Test("it keeps its user's further groups, also where it drops them itself")
    func groups() async throws {
        try await GuardFixture.with { fixture in
            let shared = try Self.makeFolders(fixture)
            try makeFolder("\(shared)/team", mode: 0o770)
            try check("chown") { chown("\(shared)/team", 0, 5432) }
            try check("chmod") { chmod("\(shared)/team", 0o770) }
            let drop = "import os; os.setgroups([]); open('/mnt/team/mine', 'w').close()"
            var request = try Self.script(fixture, "exec sleep 1000", groups: [5432])
            request.arguments = ["/usr/bin/python3", "-c", drop]
            let pid = try await fixture.client.spawn(request).identity.pid
            #expect(try await fixture.client.waitForExit("server") == .known(.exited(0)), "process \(pid)")
            #expect(try Self.facts("\(shared)/team/mine") == [Self.user, Self.group])
        }
    }

    @Test("a folder to be read only cannot be written to, nor made so that it could")
    func readOnly() async throws {
        try await GuardFixture.with { fixture in
            let shared = try Self.makeFolders(fixture)
            let request = try Self.script(
                fixture,
                """
                mkdir /mnt/x 2>/dev/null || echo refused; mount -o remount,bind,rw /mnt 2>/dev/null || echo refused
                cat /mnt/own
                """, readOnly: true)
            _ = try await fixture.client.spawn(request)
            #expect(try await Self.end(fixture) == "refused\nrefused\nown\n")
            #expect(!fileExists("\(shared)/x"))
        }
    }

    @Test("a folder that is missing, none, or closed to its user is told apart, and leaves nothing")
    func refusals() async throws {
        try await GuardFixture.with { fixture in
            let shared = try Self.makeFolders(fixture)
            try makeFolder("\(fixture.folder)/closed", mode: 0o700)
            try makeFolder("\(fixture.folder)/closed/inner", mode: 0o755)
            try check("symlink") { symlink("\(fixture.folder)/closed", "\(shared)/link") }
            func error(_ folder: String) async -> CoveyError? {
                do {
                    _ = try await fixture.client.spawn(try Self.script(fixture, "true", folder: folder))
                    return nil
                } catch { return error as? CoveyError }
            }
            let missing = await error("\(fixture.folder)/missing")
            #expect(
                missing?.code == .notFound
                    && missing?.message == "the directory \(fixture.folder)/missing does not exist")
            #expect(await error("/dev/null")?.code == .invalid)
            for closed in ["\(fixture.folder)/closed", "\(fixture.folder)/closed/inner", "\(shared)/link"] {
                let denied = await error(closed)
                #expect(denied?.code == .denied, "\(closed)")
                #expect(denied?.message == "user \(Self.user) may not read the directory \(closed)")
                #expect(denied?.remedy != nil)
            }
            #expect(try await fixture.client.processes().isEmpty)
        }
    }

    @Test("a folder whose file system does not answer is told so, and keeps nobody else from starting")
    func silence() async throws {
        try await GuardFixture.with { fixture in
            _ = try Self.makeFolders(fixture)
            let place = "\(fixture.folder)/silent"
            try makeFolder(place, mode: 0o755)
            // Nobody reads what the kernel asks by it. Source: fuse(4).
            let asked = SharedDescriptor(try openFile("/dev/fuse", .readWrite))
            let options = "fd=\(asked.raw),rootmode=40000,user_id=0,group_id=0,allow_other"
            try check("mount", place) { mount("silent", place, "fuse", 0, options) }
            defer {
                #expect(umount2(place, 2) == 0)
                withExtendedLifetime(asked) {}
            }
            let request = try Self.script(fixture, "true", folder: place)
            let error = await #expect(throws: CoveyError.self) { try await fixture.client.spawn(request) }
            #expect(error?.code == .deadline && error?.remedy != nil)
            #expect(error?.message == "the file system of the directory \(place) does not respond")
            _ = try await fixture.client.spawn(try Self.script(fixture, "exit 0"))
            #expect(try await fixture.client.waitForExit("server") == .known(.exited(0)))
        }
    }

    @Test("its namespaces are its own, and the host sees nothing of its mounts")
    func namespaces() async throws {
        try await GuardFixture.with { fixture in
            _ = try Self.makeFolders(fixture)
            let pid = try await fixture.client.spawn(try Self.script(fixture, "exec sleep 1000")).identity.pid
            try await eventually("sleep runs") { try status(pid, "Name") == "sleep" }
            for kind in ["user", "mnt", "net", "ipc", "uts"] {
                #expect(
                    try linkTarget("/proc/\(pid)/ns/\(kind)") != (try linkTarget("/proc/self/ns/\(kind)")), "\(kind)")
            }
            #expect(try status(pid, "Uid") == "54321 54321 54321 54321")
            #expect(try status(pid, "Gid") == "54322 54322 54322 54322")
            #expect(try status(pid, "NoNewPrivs") == "1")
            #expect(try !readText("/proc/self/mountinfo").contains("\(fixture.folder)/shared"))
            try await fixture.client.kill("server")
            #expect(try await fixture.client.waitForExit("server") == .known(.signalled(9)))
        }
    }

    @Test("a process's user is its namespace's root, and nobody else")
    func mismatch() async throws {
        try await GuardFixture.with { fixture in
            _ = try Self.makeFolders(fixture)
            var request = try Self.script(fixture, "true")
            request.user = 1234
            let asked = request
            let error = await #expect(throws: CoveyError.self) { try await fixture.client.spawn(asked) }
            #expect(error?.code == .invalid)
        }
    }
}
