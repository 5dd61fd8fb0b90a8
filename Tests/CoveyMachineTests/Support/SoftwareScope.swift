import CoveyModel
import CoveySystem
import Testing

/// Gives a suite a host with a network, and a registry with images of Debian's PostgreSQL, nginx, Redis and Python.
struct SoftwareScope: SuiteTrait, TestScoping {
    struct Fixture: Sendable {
        let host: TestHost
        let network: TestNetwork
        /// The registry's address.
        let registry: String
        /// The images' root file system, which also has the clients.
        let root: String

        /// Runs a stock client on the host.
        func client(_ command: String) async throws -> String {
            try await network.succeed("chroot \(root) env LC_ALL=C \(command)").text
        }

        /// Writes an image as an OCI archive.
        func export(_ image: String, to archive: String) async throws {
            let copy: [String] = [
                "skopeo", "--insecure-policy", "copy", "-q", "--src-tls-verify=false",
                "docker://\(registry)/\(image)", "oci-archive:\(archive)",
            ]
            try await SoftwareScope.build(network.enterHost + copy)
        }
    }

    @TaskLocal static var current: Fixture?
    static let scripts = "\(Programs.checkout)/Tests/CoveyMachineTests/Images"

    /// Runs a step of an image's build.
    static func build(_ words: [String]) async throws {
        let outcome = try await runProgram(words[0], Array(words.dropFirst()), limit: .seconds(900))
        guard outcome.code == 0 else { throw CoveyError(.failure, "\(words): \(outcome)") }
    }

    /// The images' root file system.
    static func root() async throws -> String {
        var root = ""
        try await TestNetwork.with { network in
            root = try await images(TestRegistry(in: network), in: network) + "/root"
        }
        return root
    }

    /// The directory with the images' `root`, and the `storage` of a registry that has them. Tests only read it.
    private static func images(_ registry: TestRegistry, in network: TestNetwork) async throws -> String {
        let packages = "postgresql-15,nginx-light,redis-server,python3,crun"
        let names = ["postgres", "nginx", "redis", "python"]
        let layout = """
            install -d -o postgres -g postgres -m 700 /var/lib/postgresql/data
            install -d -o postgres -g postgres -m 2775 /run/postgresql
            ln -sf /dev/stdout /var/log/nginx/access.log
            ln -sf /dev/stderr /var/log/nginx/error.log
            sed -i 's/error.log;/error.log notice;/' /etc/nginx/nginx.conf
            """
        let sources = try await runScript(#"cat "$1"/*.sh "$1"/*.py"#, scripts).text
        let recipe = "\(packages) \(names) \(layout) \(sources)"
        return try await RunCache.persistent("software", recipe: recipe) { directory in
            let root = "\(directory)/root"
            try await build(["\(scripts)/base.sh", root, packages])
            try await build(["chroot", root, "sh", "-ec", layout])
            try await build(network.enterHost + ["\(scripts)/publish.py", root, registry.host] + names)
            try await runScript(#"rm -r "$1/root.oci"; mv "$2/storage" "$1/""#, directory, registry.folder)
        }
    }

    func provideScope(
        for test: Test, testCase: Test.Case?, performing function: @Sendable () async throws -> Void
    ) async throws {
        try await TestNetwork.with { network in
            let registry = try await TestRegistry(in: network)
            defer { withExtendedLifetime(registry) {} }
            let images = try await Self.images(registry, in: network)
            try await runScript(#"cp -a "$1/storage" "$2/""#, images, registry.folder)
            let root = "\(images)/root"
            try await TestHost.with(
                configuration: "registry:\n  plain-http: \(registry.host)\n", in: network, kernel: true
            ) { host in
                let fixture = Fixture(host: host, network: network, registry: registry.host, root: root)
                try await Self.$current.withValue(fixture, operation: function)
            }
        }
    }
}
