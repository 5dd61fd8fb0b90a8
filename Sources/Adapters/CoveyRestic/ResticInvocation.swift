internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import Glibc

/// The arguments, environment and files that give restic a store, and nothing of the host's own configuration.
struct ResticInvocation {
    private static let searchPath = "/usr/local/bin:/usr/bin:/bin"
    private static let proxyVariables = ["HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"].flatMap { [$0, $0.lowercased()] }

    private let access: BackupAccess
    private let directory: String

    init(_ access: BackupAccess, in directory: String) {
        self.access = access
        self.directory = directory
    }

    /// Creates the directory and its files. Blocks.
    func prepare(_ arguments: [String]) throws -> SpawnPlan {
        guard let program = findProgram("restic", given: nil) else {
            throw CoveyError(
                .unsupported, "restic is not installed on this node", remedy: "run: apt-get install restic")
        }
        let credentials = access.credentials
        let location = access.store.spec.location
        let address = try checkedAddress()
        try makeFolder(directory)
        // Without a cache, a restore shows what a new host would find.
        var options = ["--no-cache", "--quiet", "--repo", "\(location)"]
        if let certificate = credentials.certificate {
            try write(certificate, as: "ca.pem")
            options += ["--cacert", "ca.pem"]
        }
        if case .sftp(let server, let user, _) = location {
            try write(credentials.sshKey ?? "", as: "key")
            try write(credentials.knownHosts ?? "", as: "known_hosts")
            options += ["--option", "sftp.command=\(Self.sshCommand(server, user: user, at: address))"]
        }
        var environment = credentials.environment
        environment["RESTIC_PASSWORD"] = credentials.password
        environment["PATH"] = Self.searchPath
        environment["HOME"] = directory
        environment["TMPDIR"] = directory
        for name in Self.proxyVariables { environment[name] = getenv(name).map { String(cString: $0) } }
        return SpawnPlan(
            arguments: [program] + options + arguments, environment: environment.map { "\($0)=\($1)" },
            workingDirectory: directory, rights: .inherited)
    }

    /// The public address of a store that may not reach the host; nil for any other store.
    ///
    /// ssh connects to this address. restic resolves an S3 server's name again, but then verifies its certificate.
    private func checkedAddress() throws -> IPAddress? {
        guard !access.store.spec.mayReachHost else { return nil }
        func refusal(_ what: String) -> CoveyError {
            CoveyError(
                .denied,
                "backup store \(access.store.metadata.name) \(what), which needs the permission host-backup:use",
                remedy: "use a public server with HTTPS or SFTP, or ask an administrator to add the store")
        }
        let location = access.store.spec.location
        if case .s3(_, _, usesTLS: false) = location { throw refusal("uses plain HTTP") }
        guard let server = location.server else { throw refusal("is a directory of the host") }
        let addresses = HostAddresses.resolve(server.host)
        guard let first = addresses.first else {
            throw CoveyError(
                .unavailable, "cannot resolve \(server.host)", remedy: "check the name, and the node's DNS")
        }
        let local = try HostAddresses.local()
        guard addresses.allSatisfy({ AddressPolicy().permits($0, local: local) }) else {
            throw refusal("is at a private address")
        }
        return first
    }

    /// ``BackupLocation`` allows no space, quote or comma in a host or a user.
    private static func sshCommand(_ server: BackupLocation.Server, user: String, at address: IPAddress?) -> String {
        let port = server.port ?? 22
        let options = [
            "BatchMode=yes", "IdentitiesOnly=yes", "StrictHostKeyChecking=yes", "UserKnownHostsFile=known_hosts",
            "GlobalKnownHostsFile=/dev/null", "HostKeyAlias=\(port == 22 ? server.host : "[\(server.host)]:\(port)")",
            "ConnectTimeout=20", "ServerAliveInterval=20",
        ]
        let host = address.map { "\($0)" } ?? server.host
        return "ssh -F /dev/null -i key \(options.map { "-o \($0)" }.joined(separator: " ")) -p \(port) -l \(user) "
            + "-s \(host) sftp"
    }

    private func write(_ text: String, as name: String) throws {
        let file = try openFile("\(directory)/\(name)", [.writeOnly, .create, .exclusive])
        try writeAll(file.raw, Array(text.utf8))
    }
}
