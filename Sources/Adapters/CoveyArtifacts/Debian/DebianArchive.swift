internal import CoveyModel
internal import CoveySystem

/// Debian's packages through apt, which verifies signatures and digests.
struct DebianArchive: Sendable {
    /// The archive as configured in a Debian host's own apt.
    static let host = DebianArchive(options: [])

    /// The suite used on hosts that are not Debian.
    private static let suite = "bookworm"
    // apt would otherwise drop to a user that cannot enter the staging directory, and warn.
    private static let sandbox = ["-q", "-o", "APT::Sandbox::User=root"]

    private let options: [String]

    /// Whether the host's apt serves Debian's archive, and so trusts its keys.
    static func isConfiguredOnHost(_ pool: BlockingPool) async throws -> Bool {
        let isDebian = try await pool.run { _ in
            try fileExists("/etc/os-release")
                && readText("/etc/os-release").split(separator: "\n").contains("ID=debian")
        }
        if isDebian { return true }
        return try await !DebianMirrors.host().repositories.isEmpty
    }

    /// The file with the archive's signing keys. Errors: ``ErrorCode/unavailable`` if it is not installed.
    static func keyring() throws(CoveyError) -> String {
        let path = "/usr/share/keyrings/debian-archive-keyring.gpg"
        guard fileExists(path) else {
            throw CoveyError(
                .unavailable, "Debian's archive keys are not installed",
                remedy: "run: apt-get install debian-archive-keyring", retryable: false)
        }
        return path
    }

    /// The archive with its own sources, lists and cache in `directory`, which the caller removes. The host's proxy and
    /// authentication settings apply; its sources, pins and hooks do not. `mirror` nil is Debian's own.
    static func isolated(in directory: String, mirror: String?, pool: BlockingPool) async throws -> DebianArchive {
        let repositories =
            mirror.map { ["\($0) \(suite)"] } ?? [
                "http://deb.debian.org/debian \(suite)", "http://deb.debian.org/debian-security \(suite)-security",
            ]
        let configuration = """
            Dir::Etc::SourceList "\(directory)/sources.list";
            Dir::Etc::SourceParts "\(directory)/empty";
            Dir::Etc::Preferences "/dev/null";
            Dir::Etc::PreferencesParts "\(directory)/empty";
            Dir::State::Lists "\(directory)/lists";
            Dir::State::Status "/dev/null";
            Dir::Cache "\(directory)/cache";
            APT::Update::Error-Mode "any";
            #clear APT::Default-Release;
            #clear APT::Update::Pre-Invoke;
            #clear APT::Update::Post-Invoke;
            #clear APT::Update::Post-Invoke-Success;

            """
        try await pool.run { _ in
            let keys = try keyring()
            let sources = repositories.map { "deb [arch=amd64 target=Packages signed-by=\(keys)] \($0) main\n" }
            for name in ["empty", "lists/partial", "cache/archives/partial"] { try makeFolder("\(directory)/\(name)") }
            try writeFileAtomically("\(directory)/sources.list", Array(sources.joined().utf8))
            try writeFileAtomically("\(directory)/apt.conf", Array(configuration.utf8))
        }
        return DebianArchive(options: ["-c", "\(directory)/apt.conf"])
    }

    /// The control records (deb-control(5)) of packages.
    func records(of packages: [String]) async throws -> String {
        try await Tool.aptCache.run(options + ["show", "--no-all-versions"] + packages, limit: .seconds(60)).text
    }

    /// Downloads packages into a directory.
    func download(_ packages: [String], into directory: String) async throws {
        try await Tool.aptGet.run(options + Self.sandbox + ["download"] + packages, in: directory, limit: .seconds(600))
    }

    /// Runs `body`; if apt fails, updates the package lists, which may be missing or stale, and runs it again.
    ///
    /// Errors: ``ErrorCode/unavailable``, naming `subject`.
    func fetching<T>(_ subject: String, _ body: () async throws -> T) async throws -> T {
        do { return try await body() } catch let error as CoveyError where error.code == .failure {
            do {
                try await Tool.aptGet.run(options + Self.sandbox + ["update"], limit: .seconds(180))
                return try await body()
            } catch let error as CoveyError where error.code == .failure || error.code == .deadline {
                let advice =
                    options.isEmpty
                    ? "run apt-get update and check its errors" : "set image.mirror to a reachable Debian mirror"
                throw CoveyError(
                    .unavailable, "\(subject) cannot be fetched by apt",
                    remedy: "\(advice); or import a linux-image .deb file",
                    cause: ToolMessage(description: error.description))
            }
        }
    }
}
