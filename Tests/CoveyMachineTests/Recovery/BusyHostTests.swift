import CoveyModel
import Glibc
import Testing

@Suite("A host that is busy", .tags(.machine), .serialized, .host)
struct BusyHostTests {
    @Test("in a soak, 200 concurrent execs on a throttled VM each run once")
    func execs() async throws { try await CompleteOutputTests().throttled() }

    @Test("an emulated kernel survives patching the code that its other vCPU runs")
    func patchedCode() async throws {
        let host = try await TestHost.current()
        let program = "\(host.folder)/yield"
        try await runScript(
            #"echo 'int sched_yield(void); int main(void) { for (;;) sched_yield(); }' | clang -static -x c -o "$1" -"#,
            program)
        try await host.create("patched", "--cpus", "2", "--accel", "tcg")
        try await host.succeed("cp", program, "patched:/yield")
        // The setting is a static key, so each change rewrites instructions of the scheduler.
        let script = """
            for copy in 1 2; do taskset 2 /yield >/dev/null 2>&1 & done
            for round in $(seq \(Soak.count(50, soak: 1000))); do echo $((round % 2)) >/proc/sys/kernel/sched_schedstats; done
            pidof yield | wc -w
            """
        let outcome = try await host.run(
            "exec", "patched", "--", "taskset", "1", "sh", "-ec", script, limit: .seconds(600))
        #expect(outcome.text == "2\n", "\(outcome)")
        try await host.succeed("vm", "rm", "-f", "patched")
    }

    @Test("every boot in a row comes up while busy loops take the processors")
    func boots() async throws {
        let host = try await TestHost.current()
        let loops = try (0..<Soak.count(2, soak: 3)).map { _ in
            try Child(["/bin/sh", "-c", "while :; do :; done"], log: "\(host.folder)/loops.log")
        }
        var failure: (any Error)?
        do {
            for number in 1...Soak.count(3, soak: 50) {
                let outcome = try await host.run(
                    "run", "--rm", "--name", "boot-\(number)", "busybox", "--", "echo", "up \(number)",
                    limit: .seconds(120))
                #expect(outcome.text == "up \(number)\n", "\(outcome)")
                #expect(outcome.code == 0)
            }
        } catch { failure = error }
        for loop in loops {
            try loop.send(SIGKILL)
            _ = try await loop.end(within: .seconds(10))
        }
        if let failure { throw failure }
    }
}
