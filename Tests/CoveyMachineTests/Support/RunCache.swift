import CoveySystem
import Glibc

/// Fixtures that are built once per test run. `COVEY_TEST_CACHE` shares them between the processes of a run.
enum RunCache {
    private static let root: String = {
        if let shared = getenv("COVEY_TEST_CACHE") { return String(cString: shared) }
        atexit { try? removeTree("/tmp/cvy-cache-\(getpid())") }
        return "/tmp/cvy-cache-\(getpid())"
    }()

    /// The directory of a fixture. The first caller fills it while the others wait; after a failure the next one tries.
    static func directory(_ name: String, fill: (String) async throws -> Void) async throws -> String {
        try await directory(name, below: root, fill: fill)
    }

    /// A fixture that `COVEY_FIXTURES` keeps between runs.
    ///
    /// - Parameters:
    ///   - name: The start of its directory's name.
    ///   - recipe: The text of all that builds it; another text gives another fixture.
    ///   - fill: Builds it in a directory, which is then renamed from `PATH.new` to `PATH`.
    /// - Returns: Its directory.
    /// - Throws: The error of `fill`.
    static func persistent(_ name: String, recipe: String, fill: (String) async throws -> Void) async throws -> String {
        let digest = try await runProgram("sha256sum", [], input: Array(recipe.utf8)).text.prefix(16)
        let kept: String? = getenv("COVEY_FIXTURES").map { String(cString: $0) }
        return try await directory("\(name)-\(digest)", below: kept ?? root, fill: fill)
    }

    private static func directory(_ name: String, below root: String, fill: (String) async throws -> Void) async throws
        -> String
    {
        let path = "\(root)/\(name)"
        if fileExists(path) { return path }
        try makeFolder(root, mode: 0o755)
        // The runner does not count the time for which the lock file of a persistent fixture is open.
        let lock = open("\(path).lock", O_CREAT | O_RDWR | O_CLOEXEC, 0o600)
        guard lock >= 0 else { throw SystemError("open", "\(path).lock") }
        defer { close(lock) }
        try await eventually("fixture \(name) is unlocked", within: .seconds(3000)) {
            flock(lock, LOCK_EX | LOCK_NB) == 0
        }
        if !fileExists(path) {
            try removeTree("\(path).new")
            try makeFolder("\(path).new", mode: 0o755)
            try await fill("\(path).new")
            try check("rename", path) { rename("\(path).new", path) }
        }
        return path
    }
}
