import CoveyModel
import CoveyStorage
import CoveySystem
import Glibc
import Testing

@testable import CoveyArtifacts

@Suite("Parsers run unprivileged", .timeLimit(.minutes(5)))
struct SandboxTests {
    private let shell = Tool(name: "sh", package: "dash")

    private func fields(_ status: String) -> [String: String] {
        var fields: [String: String] = [:]
        for line in status.split(separator: "\n") {
            let words = line.split { $0.isWhitespace }
            fields[String(words[0].dropLast())] = words.dropFirst().joined(separator: " ")
        }
        return fields
    }

    @Test("the archive parser is nobody, has no capability, only its three descriptors and a seccomp filter")
    func archiveParser() throws {
        // More than the pipes hold, so that the child is still running.
        let bytes = [UInt8](repeating: 65, count: 8 << 20)
        let pid = try bytes.withUnsafeBytes { bytes in
            var rest: UnsafeRawBufferPointer? = bytes
            let reader = try ArchiveReader(.pieces { rest.take() }, [.raw], cancellation: Cancellation()) {
                CoveyError(.corrupt, $0)
            }
            #expect(try reader.next() != nil)
            let status = fields(try readText("/proc/\(reader.pid)/status"))
            for name in ["Uid", "Gid"] { #expect(status[name] == "65534 65534 65534 65534") }
            for name in ["CapInh", "CapPrm", "CapEff", "CapBnd", "CapAmb"] {
                #expect(status[name] == "0000000000000000")
            }
            #expect(status["Groups"] == "" && status["NoNewPrivs"] == "1" && status["Seccomp"] == "2")
            #expect(try listFolder("/proc/\(reader.pid)/fd") == ["0", "1", "2"])
            try check("kill") { kill(reader.pid, SIGKILL) }
            let error = #expect(throws: CoveyError.self) { while try reader.data() != nil {} }
            #expect(error?.code == .corrupt, "a crash is not the end of the data")
            return reader.pid
        }
        #expect(!fileExists("/proc/\(pid)"))
    }

    @Test("a tool reads its input and writes its output, and reaches nothing else")
    func files() async throws {
        try await withScratch { folder in
            try makeFolder("\(folder)/tree")
            for name in ["secret", "tree/input", "output"] {
                try writeFileAtomically("\(folder)/\(name)", Array(name.utf8), mode: 0)
            }
            try check("symlink") { symlink("\(folder)/secret", "\(folder)/tree/link") }
            try await shell.run(["-c", "mknod -m 666 tree/null c 1 3"], in: folder, limit: .seconds(60))
            let script = """
                cd "$1" && cat tree/input >output || exit
                for file in secret tree/link tree/null /etc/passwd /proc/self/status; do cat $file && echo read $file; done
                for file in tree/input tree/new new; do touch $file && echo wrote $file; done
                unshare --user true && echo has a user namespace
                echo $(id -u) $(id -G) $$
                """
            let sandbox = Sandbox.sharing(reading: ["\(folder)/tree"], writing: ["\(folder)/output"])
            let output = try await shell.run(["-c", script, "sh", folder], sandbox: sandbox, limit: .seconds(60))
            #expect(output.text == "65534 65534 2\n")
            #expect(try readText("\(folder)/output") == "tree/input")
        }
    }

    @Test("a tool has its own network, and at most the capability to ignore modes", arguments: [false, true])
    func privileges(_ ignoresModes: Bool) async throws {
        // Only this test shares /proc, to look at the process.
        let sandbox = Sandbox(readable: ["/proc": "/proc"], ignoresModes: ignoresModes)
        let script = "cat /proc/self/status; echo Net: $(readlink /proc/self/ns/net)"
        let status = fields(try await shell.run(["-c", script], sandbox: sandbox, limit: .seconds(60)).text)
        for name in ["CapPrm", "CapEff", "CapBnd"] { #expect(status[name] == "000000000000000\(ignoresModes ? 2 : 0)") }
        #expect(status["NoNewPrivs"] == "1" && status["Net"]?.hasPrefix("net:") == true)
        #expect(status["Net"] != (try linkTarget("/proc/self/ns/net")))
    }

    @Test("a sandbox that cannot be set up is not mistaken for bad input")
    func setupFailure() async {
        let sandbox = Sandbox.sharing(reading: ["/no/such/file"])
        let error = await failure { try await shell.run(["-c", "true"], sandbox: sandbox, limit: .seconds(60)) }
        #expect(error?.code == .unavailable)
    }

    @Test("a process that a tool leaves behind is killed, also in a session of its own")
    func leftovers() async throws {
        // It would keep the output open until the deadline.
        let output = try await shell.run(
            ["-c", "setsid sleep 100 & echo done"], sandbox: Sandbox(), limit: .seconds(60))
        #expect(output.text == "done\n")
    }

    @Test("an image keeps names that are not UTF-8, and dates after 2038")
    func namesAndDates() async throws {
        try await withScratch { folder in
            let script = #"""
                name=$(printf 'caf\351') && mkdir -p "tree/$name" && cd tree && echo text >"$name/$name"
                setfattr -n trusted.note -v two "$name/$name" && touch -d 2103-01-01T12:00Z "$name/$name"
                ln "$name/$name" link && touch -d 2040-01-01T12:00Z 'a "b"' && touch -d 2001-01-01T12:00Z old
                """#
            try await shell.run(["-ec", script], in: folder, limit: .seconds(60))
            let (tree, image, pool) = ("\(folder)/tree", "\(folder)/image", BlockingPool())
            let builder = Ext4Builder(label: "test", uuid: "636f7665-792d-6275-7379-000000000003", readOnly: false)
            let content = try Ext4Builder.measure(tree, Cancellation())
            try await builder.make(image, from: tree, size: .mebibytes(16), inodes: 64, pool: pool)
            try await builder.copyTrustedAttributes(image, from: tree, content, pool: pool)
            try await builder.settleAllTimes(image, content, script: "\(image).times", pool: pool)
            try await Tool.e2fsck.run(["-fn", image], limit: .seconds(60))
            // The stored words, because debugfs 1.47.2 prints the wrong date for them.
            for (request, expected) in [
                ("stat /link", "mtime: 0xfa2a9a40:00000001"), ("stat /link", "trusted.note"),
                ("stat /link", "Links: 2"),
                ("stat \"/a \"\"b\"\"\"", "mtime: 0x83ab2740:00000001"), ("stat /old", " 2001"),
            ] {
                let text = try await Tool.debugfs.run(["-R", request, image], limit: .seconds(60)).text
                #expect(text.contains(expected), "\(text)")
            }
        }
    }

    @Test("an image keeps owners, modes, attributes, links and devices that only root can read")
    func image() async throws {
        try await withScratch { folder in
            let script = """
                mkdir -p tree/private && cd tree/private
                echo text >'a "b"' && chown 7:8 'a "b"' && chmod 4000 'a "b"' && ln 'a "b"' second
                setfattr -n user.note -v one second && setfattr -n trusted.note -v two second
                setcap cap_net_raw+ep second && mknod -m 600 disk b 8 1 && chmod 0 .
                """
            try await shell.run(["-ec", script], in: folder, limit: .seconds(60))
            let (tree, image) = ("\(folder)/tree", "\(folder)/image")
            let builder = Ext4Builder(label: "test", uuid: "636f7665-792d-6275-7379-000000000003", readOnly: false)
            let content = try Ext4Builder.measure(tree, Cancellation())
            try await builder.make(image, from: tree, size: .mebibytes(16), inodes: 64, pool: BlockingPool())
            try await builder.copyTrustedAttributes(image, from: tree, content, pool: BlockingPool())
            try await Tool.e2fsck.run(["-fn", image], limit: .seconds(60))
            for (request, expected) in [
                ("stat /private/second", ["Mode: 04000", "User: 7 Group: 8", "Links: 2", "security.capability"]),
                ("ea_list /private/second", [#"user.note (3) = "one""#, #"trusted.note (3) = "two""#]),
                ("cat /private/second", ["text"]), ("stat /private/disk", ["block special", "08:01"]),
            ] {
                let text = try await Tool.debugfs.run(["-R", request, image], limit: .seconds(60)).text
                let words = text.split { $0.isWhitespace }.joined(separator: " ")
                for part in expected { #expect(words.contains(part), "\(text)") }
            }
        }
    }
}
