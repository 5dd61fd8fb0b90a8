import CoveyModel
import CoveySystem
import Glibc

extension TestHost {
    /// Starts the daemon of a new root that has a kernel.
    ///
    /// The root is a copy of one that is prepared once per run, with an instance id of its own. State on etcd cannot be
    /// copied that way, so such a host imports the kernel.
    func startWithKernel() async throws {
        guard etcd == nil else {
            try await start()
            return try await importKernel()
        }
        try await start(copying: try await Self.template())
    }

    /// Runs a test on a host that has a kernel and the image `debian`.
    ///
    /// They are those of the gate's `./quickstart`, if it ran. Otherwise the daemon builds the image, for which it needs
    /// apt, and so has no namespace for VM networking.
    static func withDebian(_ body: (TestHost) async throws -> Void) async throws {
        let installed = getenv("COVEY_QUICKSTART_ROOT").map { String(cString: $0) }
        try await with(start: false, networking: installed != nil) { host in
            if let installed {
                try await host.start(copying: installed)
            } else {
                try await host.startWithKernel()
                try await host.succeed("image", "build", "debian", limit: .seconds(600))
            }
            try await body(host)
        }
    }

    func start(copying source: String, under wrapper: [String] = []) async throws {
        let script = """
            cp -a "$1/state" "$1/images" "$2/"
            cp -al "$1/kernels" "$2/" 2>/dev/null || cp -a "$1/kernels" "$2/"
            jq --arg id "$3" '.instance = $id' "$1/state/identity.json" >"$2/state/identity.json"
            """
        try await runScript(script, source, root, "\(InstanceID(random: .random(in: .min ... .max)))")
        try await start(under: wrapper)
    }

    /// Stops the daemon, and copies what ``start(copying:)`` needs into a directory.
    func saveRoot(to directory: String) async throws {
        try await stopDaemon()
        try await runScript(#"cp -a "$1/state" "$1/images" "$1/kernels" "$2/""#, root, directory)
    }

    private static func template() async throws -> String {
        try await RunCache.directory("root") { directory in
            try await TestHost.with(store: .given, networking: false) { host in
                try await host.importKernel()
                try await host.saveRoot(to: directory)
            }
        }
    }
}
