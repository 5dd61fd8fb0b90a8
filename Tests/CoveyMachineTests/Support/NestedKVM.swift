import CoveyModel
import CoveySystem
import Testing

/// Runs the scripts of the directory `Firecracker` in the VM of `scripts/nested-kvm`.
enum NestedKVM {
    static let scripts = "\(Programs.checkout)/Tests/CoveyMachineTests/Firecracker"
    private static let launcher = "\(Programs.checkout)/scripts/nested-kvm"

    /// Runs a script that prints TAP, and records an issue for each step that failed.
    ///
    /// It finds the programs in `PATH`, and `firecracker` and a daemon's `root` in `/payload`. That root has a kernel and
    /// what `prepare` adds, which is much faster on the host. That may also put files into the host's `payload`.
    static func expectSuccess(
        of script: String, root: String? = nil, prepare: (TestHost) async throws -> Void = { _ in }
    ) async throws {
        try await TestHost.with(start: false, networking: false, templates: false) { host in
            if let root { try await host.start(copying: root) } else { try await host.startWithKernel() }
            try makeFolder("\(host.folder)/payload", mode: 0o755)
            try await prepare(host)
            let payload = try await payload(script, from: host)
            let outcome = try await runProgram(
                launcher, ["run", try await image(host.programs), payload], limit: .seconds(1900))
            print(outcome.text + outcome.error)
            for line in outcome.lines where line.hasPrefix("not ok ") { Issue.record("\(line)") }
            let passed = outcome.lines.count { $0.hasPrefix("ok ") }
            #expect(outcome.code == 0 && passed > 0 && outcome.lines.contains("1..\(passed)"), "\(outcome)")
        }
    }

    private static func payload(_ script: String, from host: TestHost) async throws -> String {
        let payload = "\(host.folder)/payload"
        // Unoptimised programs need Swift's libraries.
        let copy = """
            mkdir -p "$1/bin" "$1/lib" "$1/root"
            cp "$2" "$1/main"
            cp "$3/firecracker" "${2%/*}/steps.sh" "$1/"
            cp "$4"/covey "$4"/covey-daemon "$4"/covey-guard "$4"/covey-guest* "$4"/covey-driver-check "$1/bin/"
            ldd "$1/bin/covey-daemon" "$1/bin/covey-driver-check" | grep -o '/[^ ]*/swift/[^ ]*' | sort -u | xargs -r cp -t "$1/lib"
            """
        try await runScript(copy, payload, "\(scripts)/\(script)", firecracker(), host.programs.folder)
        try await host.saveRoot(to: "\(payload)/root")
        return payload
    }

    private static func firecracker() async throws -> String {
        try await RunCache.persistent("firecracker", recipe: readText("\(scripts)/fetch.sh")) {
            try await SoftwareScope.build(["\(scripts)/fetch.sh", $0])
        }
    }

    private static func image(_ programs: Programs) async throws -> String {
        try await RunCache.persistent("nested-kvm", recipe: "\(programs.kernelName) \(try readText(launcher))") {
            try await SoftwareScope.build([launcher, "build", $0, programs.kernelPackage])
        }
    }
}
