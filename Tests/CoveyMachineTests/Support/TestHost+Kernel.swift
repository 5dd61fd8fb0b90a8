import CoveyModel
import CoveySystem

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
        let script = """
            cp -a "$1/state" "$1/images" "$2/"
            cp -al "$1/kernels" "$2/"
            jq --arg id "$3" '.instance = $id' "$1/state/identity.json" >"$2/state/identity.json"
            """
        try await runScript(
            script, try await Self.template(), root, "\(InstanceID(random: .random(in: .min ... .max)))")
        try await start()
    }

    private static func template() async throws -> String {
        try await RunCache.directory("root") { directory in
            try await TestHost.with(networking: false) { host in
                try await host.importKernel()
                try await host.stopDaemon()
                try await runScript(#"cp -a "$1/state" "$1/images" "$1/kernels" "$2/""#, host.root, directory)
            }
        }
    }
}
