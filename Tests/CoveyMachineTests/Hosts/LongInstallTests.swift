import CoveySystem
import Glibc
import Testing

@Suite("The Debian package on a minimal Debian without Swift", .tags(.machine), .serialized)
struct LongInstallTests {
    @Test(
        "on Debian 12 it runs a VM at once, keeps it through restarts and an upgrade, and is removed, as is quickstart")
    func debian12() async throws { try await runOnDebian("bookworm", "fresh") }

    @Test("on Debian 13 it does the same")
    func debian13() async throws { try await runOnDebian("trixie", "fresh") }
}

@Suite("A minimal Debian that has only Swift", .tags(.machine))
struct LongFreshHostTests {
    /// `COVEY_FRESH_HOST=bookworm` selects Debian 12 instead of 13.
    @Test("a user with sudo runs ./quickstart and then ./test, with empty caches")
    func readme() async throws {
        let suite = getenv("COVEY_FRESH_HOST").map { String(cString: $0) } ?? "trixie"
        try await runOnDebian(suite, "from_source", limit: .seconds(4 * 3600))
    }
}

@Suite("A cluster is upgraded with the Debian package", .tags(.machine), SoftwareScope())
struct LongPackageUpgradeTests {
    @Test(
        "a Compose project, sandboxes, a replicated service with backups, and tasks neither restart nor lose anything")
    func workloads() async throws {
        let fixture = try #require(SoftwareScope.current)
        let image = "\(fixture.host.folder)/postgres.tar"
        try await fixture.export("postgres", to: image)
        try await runOnDebian("bookworm", "upgrade", ["IMAGE": image, "DOCKER": try await DockerClients.prefix()])
    }
}

/// Runs a Python module of the directory `Packages`, with the packages that `./test --soak` builds.
private func runOnDebian(
    _ suite: String, _ module: String, _ variables: [String: String] = [:], limit: Duration = .seconds(2400)
) async throws {
    let scripts = "\(Programs.checkout)/Tests/CoveyMachineTests/Packages"
    let fixture = try await RunCache.persistent("host-\(suite)", recipe: readText("\(scripts)/root.sh")) {
        try await SoftwareScope.build(["\(scripts)/root.sh", "\($0)/root", suite])
    }
    var environment = variables
    environment["ROOT"] = "\(fixture)/root"
    environment["PYTHONPATH"] = scripts
    for name in ["PATH", "COVEY_PACKAGE", "COVEY_PACKAGE_NEXT", "COVEY_PACKAGE_PREVIOUS"] {
        environment[name] = getenv(name).map { String(cString: $0) }
    }
    let outcome = try await runProgram(
        "python3", ["-B", "-m", "unittest", module], environment: environment, limit: limit)
    print(outcome.text)
    #expect(outcome.code == 0, "\(outcome.error)")
}
