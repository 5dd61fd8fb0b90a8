import CoveyModel
import CoveySystem
import Testing

@Suite("Containers in a cluster of real daemons", .tags(.machine))
struct LongContainerTests {
    @Test("a container moves live with its room and its barrier, returns the room, and is joined on its new node")
    func migration() async throws {
        try await LocalCluster.with { cluster in
            try await cluster.form()
            let a = cluster.a
            let root = "\(cluster.directory)/image"
            try await runScript(
                #"mkdir -p "$1/bin"; cp /bin/busybox "$1/bin"; chroot "$1" /bin/busybox --install -s /bin"#, root)
            try await a.succeed("kernel", "import", cluster.programs.kernelPackage)
            try await a.succeed("image", "register", "box", root)
            let program = try await DockerClients.prefix() + "/bin/docker"
            @discardableResult
            func docker(_ line: String, _ more: String...) async throws -> [String] {
                let words = [
                    "DOCKER_HOST=unix://\(a.root)/covey-docker.sock", "DOCKER_CONFIG=\(cluster.directory)", program,
                ]
                let outcome = try await runProgram(
                    "env", words + line.split(separator: " ").map(String.init) + more, limit: .seconds(300))
                try #require(outcome.code == 0, "docker \(line): \(outcome.error)")
                return outcome.lines
            }

            try await docker("run --rm -v site:/site box sh -c", "echo one >/site/page")
            try await docker("run -d --name web -m 128m -v site:/site:ro -v own:/own box sleep 900")
            try await docker("exec web sh -c", "echo memory >/dev/shm/note")
            try await a.succeed("vm", "migrate", "web", "--to", "b", "--mode", "live")
            let pid = try #require(try await a.machine("web").status.pid)
            try await eventually("the room is returned", within: .seconds(300)) {
                try #require(ProcessUsage(pid: pid)).residentMemory < .gibibytes(1)
            }
            try await docker("run --rm -v site:/site box sh -c", "echo two >>/site/page")
            #expect(try await docker("exec web cat /dev/shm/note /site/page") == ["memory", "one", "two"])
            try await docker("rm -f web")
            try await docker("volume rm site own")
        }
    }
}
