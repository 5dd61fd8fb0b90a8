internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// What a tool that parses untrusted input can access.
///
/// It runs as nobody with no-new-privileges and limited memory, in its own mount, PID, network and IPC namespaces. Apart
/// from the paths given here it sees only the system's binaries and libraries. `CArchive/tool.c` sets this up.
struct Sandbox: Sendable {
    /// Host files and directories that it can read, by their paths in the sandbox.
    var readable: [String: String] = [:]
    /// The same for those that it can also write.
    var writable: [String: String] = [:]
    /// Whether it keeps `CAP_DAC_OVERRIDE`, its only capability, to access those paths whatever their owners and modes.
    var ignoresModes = false

    /// The exit code if the sandbox cannot be set up.
    static let failureCode: Int32 = 125

    /// Gives access to files and trees under their host paths, whatever their owners and modes.
    static func sharing(reading: [String] = [], writing: [String] = []) -> Sandbox {
        var sandbox = Sandbox(ignoresModes: true)
        for path in reading { sandbox.readable[path] = path }
        for path in writing { sandbox.writable[path] = path }
        return sandbox
    }

    /// The command line that runs `command` in the sandbox.
    func wrapping(_ command: [String]) throws -> [String] {
        // Not /proc/self/exe, because env(1) executes it.
        var line = ["/proc/\(try linkTarget("/proc/self"))/exe", "--internal-run-tool"]
        if ignoresModes { line.append("--ignore-modes") }
        for (flag, paths) in [("--read", readable), ("--write", writable)] {
            for (target, source) in paths.sorted(by: { $0.key < $1.key }) { line += [flag, source, target] }
        }
        return line + ["--"] + command
    }
}

/// Tools that read file systems and disk images that callers sent. They run in a ``Sandbox`` without any capability.
extension Tool {
    static let e2fsck = Tool(name: "e2fsck", package: "e2fsprogs")
    static let qemuImage = Tool(name: "qemu-img", package: "qemu-utils")
    private static let ionice = Tool(name: "ionice", package: "util-linux")
    private static let nice = Tool(name: "nice", package: "coreutils")

    /// How a tool names the file with an index among those that it was given.
    static func confinedPath(_ index: Int) -> String { "/files/\(index)" }

    /// Runs the tool; its arguments name the files by ``confinedPath(_:)``, `reading` first.
    ///
    /// - Parameters:
    ///   - reading: Files that it reads.
    ///   - writing: Files that it reads and writes.
    ///   - isIdle: Whether everybody else goes first.
    /// - Throws: As ``run(_:in:environment:sandbox:launcher:limit:outputLimit:onLine:)``.
    @discardableResult
    func runConfined(
        _ arguments: [String], reading: [String], writing: [String] = [], isIdle: Bool = false, limit: Duration,
        outputLimit: Int = 1 << 20, environment: [String: String] = [:], pool: BlockingPool
    ) async throws -> Output {
        // Where the kernel takes no priority from us, it goes without.
        let launcher = isIdle ? [try Tool.ionice.path(), "-t", "-c", "3", try Tool.nice.path(), "-n", "19"] : []
        // The tool opens the files as nobody. On the host, their directories keep other users out.
        try await pool.run { @Sendable () throws in
            for file in reading { try check("chmod", file) { chmod(file, 0o644) } }
            for file in writing { try check("chmod", file) { chmod(file, 0o666) } }
        }
        var sandbox = Sandbox()
        for (index, file) in reading.enumerated() { sandbox.readable[Tool.confinedPath(index)] = file }
        for (index, file) in writing.enumerated() { sandbox.writable[Tool.confinedPath(reading.count + index)] = file }
        do {
            let output = try await run(
                arguments, environment: environment, sandbox: sandbox, launcher: launcher, limit: limit,
                outputLimit: outputLimit)
            try await restore(writing, pool)
            return output
        } catch {
            try await restore(writing, pool)
            throw error
        }
    }

    private func restore(_ files: [String], _ pool: BlockingPool) async throws {
        if files.isEmpty { return }
        try await pool.run { @Sendable () throws in
            for file in files { try check("chmod", file) { chmod(file, 0o644) } }
        }
    }
}
