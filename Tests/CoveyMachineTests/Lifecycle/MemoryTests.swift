import CoveyModel
import CoveySystem
import FoundationEssentials
import Testing

@Suite("Memory of real machines", .tags(.machine), .serialized, .sharedHost)
struct MemoryTests {
    /// An item of `covey vm stats -o json`.
    private struct Use: Decodable {
        struct Figures: Decodable {
            var memoryBytes: Int
            var sharedMemoryBytes: Int?
            var template: String?
            var templateBytes: Int?
        }
        var figures: Figures?
    }

    private func figures(_ host: TestHost, _ name: String) async throws -> Use.Figures {
        let printed = try await host.succeed("vm", "stats", name, "-o", "json")
        let uses = try JSONDecoder().decode(ItemList<Use>.self, from: Data(printed.bytes)).items
        return try #require(uses.first?.figures, "\(printed)")
    }

    /// Whether a machine's kernel tells its host what is free.
    private func tells(_ host: TestHost, _ name: String) async throws -> Bool {
        try await host.guest(name, "ls /sys/bus/virtio/drivers/virtio_balloon").text.contains("virtio")
    }

    @Test("memory that a program had is the host's again once it has ended")
    func givenBack() async throws {
        let host = try await TestHost.current()
        try await host.create("roomy", "--cold", "--memory", "384M")
        try await eventually("it tells what is free", within: .seconds(60)) { try await tells(host, "roomy") }
        // The program has all of its memory before the first byte is out, and ends with its reader.
        let holds = """
            dd if=/dev/zero bs=100M count=1 2>/dev/null |
            { head -c 1 > /tmp/full; while [ ! -e /tmp/go ]; do sleep 0.2; done; }
            """
        try await host.succeed("exec", "-d", "roomy", "--", "sh", "-c", holds)
        try await eventually("it has its memory", within: .seconds(60)) {
            try await host.guest("roomy", "test -s /tmp/full").code == 0
        }
        let held = try await figures(host, "roomy").memoryBytes
        #expect(held > 100 << 20)
        try await host.succeed("exec", "roomy", "--", "touch", "/tmp/go")
        try await eventually("the host has it again", within: .seconds(60)) {
            try await figures(host, "roomy").memoryBytes < held - 80 << 20
        }
        try await host.succeed("vm", "rm", "-f", "roomy")
    }

    @Test("what copies have in common is counted once, and is gone with the last that has it")
    func template() async throws {
        let host = try await TestHost.current()
        try await host.create("mold", "--cold")
        let id = try await host.inspect("mold").id
        let own = try await figures(host, "mold")
        #expect(own.template == nil && own.sharedMemoryBytes == 0)

        try await host.succeed("fork", "mold", "--count", "2", limit: .seconds(180))
        let names = ["mold", "mold-1", "mold-2"]
        var templates: Set<String> = []
        for name in names {
            let seen = try await figures(host, name)
            templates.insert(try #require(seen.template))
            let shared = try #require(seen.sharedMemoryBytes)
            #expect(shared > 0 && shared < seen.memoryBytes && shared <= seen.templateBytes ?? 0, "\(name): \(seen)")
            // Nobody could take it, and the VMM would complain of each attempt.
            try await eventually("\(name) does not tell what is free") { try await !tells(host, name) }
        }
        #expect(templates.count == 1)
        #expect(try await host.succeed("vm", "stats").text.contains("1 template of shared memory: "))

        try await host.succeed("vm", "rm", "-f", "mold", "mold-1")
        #expect(try await figures(host, "mold-2").template == templates.first)
        #expect(try isThere(memoryOf: id))
        // Read back, its memory is its own.
        try await host.succeed("vm", "suspend", "mold-2")
        try await eventually("the template is gone") { try !isThere(memoryOf: id) }
        try await host.succeed("vm", "resume", "mold-2")
        #expect(try await figures(host, "mold-2").template == nil)
        try await eventually("it tells what is free again") { try await tells(host, "mold-2") }
        try await host.succeed("vm", "rm", "-f", "mold-2")
    }

    @Test("a VM, its fork, a pool's VM and a restored snapshot each fill their memory and keep running")
    func filled() async throws {
        let host = try await TestHost.current()
        // A guest's kernel takes a larger part of a small VM.
        let (size, part) = Soak.isOn ? (2048, 90) : (768, 80)
        try await host.create("large", "--memory", "\(size)M")
        try await host.succeed("snapshot", "create", "large", "empty", limit: .seconds(180))
        try await host.succeed("fork", "large", "--name", "forked", limit: .seconds(180))
        try await host.succeed("snapshot", "restore", "empty", "--as", "restored", limit: .seconds(180))
        try await host.succeed("pool", "create", "warm", "--from", "empty", "--size", "1", limit: .seconds(180))
        let mebibytes = size * part / 100
        let fill = """
            mkdir /fill && mount -t tmpfs -o size=100% fill /fill &&
            dd if=/dev/zero of=/fill/all bs=1M count=\(mebibytes) 2>/dev/null && du -m /fill/all
            """
        let commands = ["large", "forked", "restored"].map { ["exec", $0] } + [["run", "--rm", "--pool", "warm"]]
        for command in commands {
            let outcome = try await host.run(command + ["--", "sh", "-c", fill], limit: .seconds(400))
            #expect(outcome.code == 0 && outcome.text.hasPrefix("\(mebibytes)\t"), "\(command): \(outcome)")
            if command[0] == "exec" { try await host.succeed("vm", "rm", "-f", command[1]) }
        }
        try await host.succeed("pool", "rm", "warm")
        try await host.succeed("snapshot", "rm", "empty")
    }

    /// Whether any process has the memory that a machine was started with.
    private func isThere(memoryOf id: String) throws -> Bool {
        try HostProcess.all().contains { process in
            let folder = "/proc/\(process.pid)/fd"
            // A process may end while it is looked at.
            return ((try? listFolder(folder)) ?? []).contains {
                (try? linkTarget("\(folder)/\($0)"))?.contains("memfd:covey-\(id)") == true
            }
        }
    }
}
