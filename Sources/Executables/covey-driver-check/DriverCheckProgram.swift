internal import CoveyFirecracker
internal import CoveyGuardClient
internal import CoveyModel
internal import CoveySystem
internal import CoveyTesting
internal import CoveyVMM
internal import Glibc

/// Runs the driver conformance suite on the installed Firecracker, under a real guard, and prints TAP.
///
/// The guest must print `listening` on its console, and reset itself on Ctrl-Alt-Del.
@main struct DriverCheckProgram {
    /// An unprivileged uid for the VMM.
    private static let user: UInt32 = 61_234

    private let kernel: String
    private let initramfs: String
    private let directory: String
    private let instance = InstanceID(random: .random(in: .min ... .max))

    static func main() async {
        let arguments = CommandLine.arguments
        guard arguments.count == 5 else {
            report("usage: covey-driver-check GUARD KERNEL INITRAMFS DIRECTORY")
            exit(2)
        }
        signal(SIGPIPE, SIG_IGN)
        let program = DriverCheckProgram(kernel: arguments[2], initramfs: arguments[3], directory: arguments[4])
        do {
            exit(try await program.run(guardProgram: arguments[1]) ? 0 : 1)
        } catch {
            report("Bail out! \(error)")
            exit(1)
        }
    }

    /// Returns whether every check passed.
    private func run(guardProgram: String) async throws -> Bool {
        try makeFolder(directory, mode: 0o755)
        let reactor = try Reactor()
        let guardDirectory = "\(directory)/guard"
        try makeFolder(guardDirectory, mode: 0o700)
        let launcher = GuardLauncher(
            program: guardProgram, runFolder: guardDirectory, instance: instance, reactor: reactor)
        let supervisor = try await launcher.connect()
        let guardProcess = try await supervisor.facts().processID
        defer { kill(guardProcess, SIGTERM) }
        let driver = FirecrackerDriver(reactor: reactor, supervisor: supervisor)
        var passed = true
        Self.report("1..\(DriverConformance.checks.count)")
        for (number, check) in zip(1..., DriverConformance.checks) {
            do {
                let plan = try plan(in: "\(directory)/\(number)")
                let bench = DriverBench(
                    driver, supervisor, plan, untilListening: { _ in try await Self.awaitGuest(plan) })
                try await check.run(bench)
                Self.report("ok \(number) - \(check)")
            } catch {
                passed = false
                Self.report("not ok \(number) - \(check): \(error)")
            }
        }
        await supervisor.close()
        return passed
    }

    private func plan(in scratch: String) throws -> LaunchPlan {
        try makeFolder(scratch, mode: 0o755)
        try makeFolder("\(scratch)/run")
        return LaunchPlan(
            machine: MachineID(high: 1, low: .random(in: .min ... .max)), name: "check", instance: instance,
            runGeneration: 1, accelerator: .kvm, cpus: 1, memory: .mebibytes(128), kernel: kernel, initramfs: initramfs,
            kernelArguments: ["cryptomgr.notests", "mitigations=off"], disks: [], runFolder: "\(scratch)/run",
            memoryFile: "\(scratch)/memory", consoleLog: "\(scratch)/console.log", user: Self.user)
    }

    private static func awaitGuest(_ plan: LaunchPlan) async throws {
        try await withDeadline(.seconds(60), "the guest's boot") {
            while try !readText(plan.consoleLog).contains("listening") { try await Task.sleep(for: .milliseconds(100)) }
        }
    }

    private static func report(_ line: String) {
        let bytes = Array("\(line)\n".utf8)
        _ = bytes.withUnsafeBytes { write(1, $0.baseAddress, $0.count) }
    }
}
