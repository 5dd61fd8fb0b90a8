import CoveyModel
import CoveySystem
import Glibc
import Testing

@Suite("Images of a registry", .tags(.machine))
struct RegistryTests {
    @Test(
        "a pulled image boots, and its entrypoint, command, environment, user and folder are those of the image",
        .sharedHost)
    func entrypoint() async throws {
        let host = try await TestHost.current()
        let registry = try await TestRegistry(beside: host)
        try await registry.push()
        let name = "\(registry.host)/test/box:1"
        let refused = try await host.run("image", "pull", name)
        #expect(refused.code != 0 && refused.error.contains("--plain-http"), "\(refused)")
        try await host.succeed("image", "pull", "--plain-http", name)
        let outcome = try await host.run("run", "--rm", name)
        #expect(outcome.code == 5)
        #expect(outcome.lines == ["uid=1001(app) gid=1002(app) groups=1002(app)", "/srv/app", "hello"], "\(outcome)")
        let other = try await host.succeed("run", "--rm", name, "--", "id", "-u")
        #expect(other.text == "1001\n")
        let history = try await host.succeed("image", "history", name)
        #expect(history.text.contains("umoci"))
        let archive = "\(registry.folder)/out.tar"
        try await host.succeed("image", "export", name, archive)
        let read = try await runProgram("skopeo", ["inspect", "--raw", "oci-archive:\(archive)"])
        #expect(read.code == 0 && read.text.contains("layers"), "\(read)")
        try await host.succeed("image", "import", archive, "back")
        let back = try await host.run("run", "--rm", "back")
        #expect(back.code == 5 && back.lines == outcome.lines, "\(back)")
        try await eventually("the imported image can be removed") {
            try await host.run("image", "rm", "back").code == 0
        }
        // --rm is the daemon's, and may take a moment longer than the program.
        try await eventually("the image can be removed") { try await host.run("image", "rm", name).code == 0 }
        #expect(try listFolder("\(host.root)/images/blobs/sha256").isEmpty)
    }

    @Test(
        "a pull goes on after each kill of the daemon, and ends in the image with no leftovers", .host(templates: false)
    )
    func killed() async throws {
        let host = try await TestHost.current()
        let registry = try await TestRegistry(beside: host)
        try await registry.push(megabytes: 60)
        let name = "\(registry.host)/test/box:1"
        try await host.succeed("image", "pull", "--plain-http", "--detach", name)
        for turn in 0..<Soak.count(4, soak: 50) {
            // At another point each time.
            let megabytes = turn * 17 % 120
            try await eventually("\(megabytes) MB lie in the images' folder, or the image is ready") {
                if try bytes(in: "\(host.root)/images") >= megabytes * 1_000_000 { return true }
                return try await host.succeed("image", "ls").text.contains("ready")
            }
            try await host.killDaemon()
            try await host.start()
        }
        try await host.succeed("image", "pull", "--plain-http", name, limit: .seconds(120))
        let images = "\(host.root)/images"
        #expect(try listFolder("\(images)/blobs/partial").isEmpty)
        #expect(try listFolder("\(images)/blobs/sha256").count == 3)
        #expect(try listFolder(images).filter { $0.hasPrefix(".new-") || $0.hasPrefix(".gone-") }.isEmpty)
        let outcome = try await host.run("run", "--rm", name)
        #expect(outcome.code == 5, "\(outcome)")
    }

    @Test("an image of many files has all of them in its machine", .sharedHost)
    func manyFiles() async throws {
        let files = Soak.count(10_000, soak: 100_000)
        let host = try await TestHost.current()
        let registry = try await TestRegistry(beside: host)
        try await registry.push(
            "many",
            """
            mkdir -p b/rootfs/bin b/rootfs/many
            cp /bin/busybox b/rootfs/bin/; ln -s busybox b/rootfs/bin/sh
            python3 - <<'END'
            import os
            for number in range(\(files)):
                folder = f"b/rootfs/many/{number // 500}"
                if number % 500 == 0:
                    os.mkdir(folder)
                with open(f"{folder}/{number}", "w") as file:
                    file.write(f"{number}\\n")
            END
            """, "--config.cmd /bin/sh", limit: .seconds(300))
        let name = "\(registry.host)/test/many:1"
        try await host.succeed("image", "pull", "--plain-http", name, limit: .seconds(300))
        let count = "busybox find /many -type f | busybox wc -l; busybox cat /many/\((files - 1) / 500)/\(files - 1)"
        let counted = try await host.run("run", "--rm", name, "--", "/bin/sh", "-c", count, limit: .seconds(180))
        #expect(counted.lines == [String(files), String(files - 1)], "\(counted)")
        try await eventually("the image can be removed") { try await host.run("image", "rm", name).code == 0 }
    }

    @Test("a program that is linked against musl runs, in an image that has nothing else", .sharedHost)
    func musl() async throws {
        let host = try await TestHost.current()
        let registry = try await TestRegistry(beside: host)
        try await registry.push(
            "musl",
            """
            cat > hello.c <<'END'
            #include <stdio.h>
            #include <stdlib.h>
            #include <pwd.h>
            int main(int count, char **words) {
                struct passwd *user = getpwuid(0);
                printf("%s, %s\\n", getenv("GREETING"), count > 1 ? words[1] : user ? user->pw_name : "nobody");
                return 7;
            }
            END
            mkdir -p b/rootfs/lib b/rootfs/app b/rootfs/etc
            musl-gcc -o b/rootfs/app/hello hello.c
            readelf -lW b/rootfs/app/hello | grep -q 'interpreter: /lib/ld-musl-x86_64.so.1'
            cp -L /lib/ld-musl-x86_64.so.1 b/rootfs/lib/
            echo 'root:x:0:0:root:/:/app/hello' > b/rootfs/etc/passwd
            """, "--config.entrypoint /app/hello --config.env GREETING=hello")
        let name = "\(registry.host)/test/musl:1"
        try await host.succeed("image", "pull", "--plain-http", name)
        let own = try await host.run("run", "--rm", name)
        #expect(own.code == 7 && own.text == "hello, root\n", "\(own)")
        let other = try await host.run("run", "--rm", name, "--", "/app/hello", "world")
        #expect(other.code == 7 && other.text == "hello, world\n", "\(other)")
        try await eventually("the image can be removed") { try await host.run("image", "rm", name).code == 0 }
    }

    @Test(
        "a further name boots when the first is gone; prune takes no image that a machine has, and df counts all")
    func keeping() async throws {
        let registry = try await TestRegistry()
        try await registry.push(megabytes: 5)
        let name = "\(registry.host)/test/box:1"
        try await TestHost.with(
            configuration: "registry:\n  plain-http: \(registry.host)\n", kernel: true, networking: false,
            templates: false
        ) { host in
            try await host.succeed("image", "pull", name)
            try await host.succeed("image", "tag", name, "mine")
            let blobs = "\(host.root)/images/blobs/sha256"
            try await host.succeed(
                "run", "-d", "--name", "keeper", "mine", "--", "busybox", "sleep", "1000")
            let plan = try await host.succeed("image", "prune", "--all", "--dry-run")
            #expect(plan.text.contains(name) && !plan.text.contains("mine"), "\(plan)")
            let first = try await host.succeed("image", "prune", "-f", "--all", "-q")
            #expect(first.text == "\(name)\n", "the name goes, the content and its blobs stay: \(first)")
            #expect(try await host.succeed("image", "ls", "-q").text == "mine\n")
            #expect(try listFolder(blobs).count == 3)
            let refused = try await host.run("image", "rm", "mine")
            #expect(refused.code != 0 && refused.error.contains("vm keeper"), "\(refused)")
            let outcome = try await host.run("exec", "keeper", "--", "sort", "/etc/group")
            #expect(outcome.code == 0, "\(outcome)")
            try await host.succeed("vm", "restart", "keeper")
            let usage = try await host.succeed("system", "df")
            let rows = usage.lines.map { $0.split(separator: " ").map { String($0) } }
            #expect(
                rows.map { $0[0] } == ["KIND", "images", "blobs", "kernels", "volumes", "machines", "trash"], "\(usage)"
            )
            #expect(rows.dropFirst().map { $0[1] } == ["1", "3", "1", "0", "1", "0"], "\(usage)")
            try await host.succeed("vm", "rm", "-f", "keeper")
            let last = try await host.succeed("image", "prune", "-f", "--all")
            #expect(last.text.contains("mine") && last.error.contains("freed"), "\(last)")
            #expect(try listFolder(blobs).isEmpty)
            #expect(try listFolder("\(host.root)/images").filter { $0 != "blobs" && !$0.hasPrefix(".") }.isEmpty)
            let none = try await host.succeed("image", "prune", "-f", "--all")
            #expect(none.text.isEmpty && none.error.contains("freed 0"), "\(none)")
        }
    }

    /// Bytes of all files below a folder that changes meanwhile.
    private func bytes(in folder: String) throws -> Int {
        guard let names = try? listFolder(folder) else { return 0 }
        return try names.reduce(0) { sum, name in
            let path = "\(folder)/\(name)"
            guard let facts = try? FileFacts(path) else { return sum }
            return sum + (facts.kind == .folder ? try bytes(in: path) : Int(facts.size))
        }
    }

    @Test("vm create fetches an image that is missing, and says so where no registry has it")
    func fetches() async throws {
        let registry = try await TestRegistry()
        try await registry.push()
        try await TestHost.with(
            configuration: "registry:\n  plain-http: \(registry.host)\n", kernel: true, networking: false
        ) { host in
            let missing = try await host.run("vm", "create", "\(registry.host)/test/none:1")
            #expect(missing.code == 3 && missing.error.contains("has no image"), "\(missing)")
            _ = try await host.run("vm", "create", "--no-start", "\(registry.host)/test/box:1")
            #expect(try await host.succeed("image", "ls", "-q").text == "\(registry.host)/test/box:1\n")
        }
    }
}
