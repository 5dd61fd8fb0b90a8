internal import CoveySystem
internal import Glibc

/// Where a process, and those that it starts, would find their CAs without Covey.
struct ClientStores {
    /// Variables whose file is trusted beside a program's own CAs.
    static let adding = ["NODE_EXTRA_CA_CERTS", "DENO_CERT"]

    /// Variables whose file replaces a program's own CAs, and that matter only if they are set.
    private static let optional = ["CURL_CA_BUNDLE", "AWS_CA_BUNDLE", "CARGO_HTTP_CAINFO", "NIX_SSL_CERT_FILE"]

    /// The same, where configuration files can name the file too. A relative path is in the home directory.
    private static let configurable = [
        (variable: "GIT_SSL_CAINFO", key: "sslcainfo", files: ["/etc/gitconfig", ".gitconfig", ".config/git/config"]),
        (variable: "PIP_CERT", key: "cert", files: ["/etc/pip.conf", ".pip/pip.conf", ".config/pip/pip.conf"]),
        (variable: "npm_config_cafile", key: "cafile", files: ["/usr/local/etc/npmrc", ".npmrc"]),
    ]

    private static let pythonBundles = ["certifi/cacert.pem", "grpc/_cython/_credentials/roots.pem"]

    let environment: [String: String]
    let home: String
    /// The distribution's bundle, if there is one.
    let system: String?
    /// The host's CAs, if it has sent them.
    let fallback: String?

    /// The files and directories that each variable has to cover. A variable that is missing here stays as it is.
    var sources: [String: [String]] {
        var sources: [String: [String]] = [:]
        let usual = usual
        for variable in Self.optional + ["NPM_CONFIG_CAFILE"] { sources[variable] = named(by: variable) }
        for (variable, key, files) in Self.configurable {
            let configured = files.flatMap { Self.values(of: key, in: $0.hasPrefix("/") ? $0 : "\(home)/\($0)") }
            // A setting may be for one server only, and the variable is for all.
            sources[variable] = named(by: variable) ?? (configured.isEmpty ? nil : configured + usual)
        }
        let directories = (environment["SSL_CERT_DIR"] ?? "")[...].parts(58).map { String($0) }
        // pip and requests prefer this variable to their other settings.
        let shadowed = ["CURL_CA_BUNDLE", "PIP_CERT"].flatMap { sources[$0] ?? [] }
        let defaults = [
            "SSL_CERT_FILE": usual + directories.filter { $0 != system.map(parentFolder) },
            "REQUESTS_CA_BUNDLE": usual + shadowed, "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH": usual,
        ]
        // Without other CAs, a variable would take away those that are built into a program.
        for (variable, files) in defaults { sources[variable] = named(by: variable) ?? (usual.isEmpty ? [] : files) }
        sources = sources.filter { !$0.value.isEmpty }
        for variable in Self.adding {
            // A file that does not exist yet may be written before the program reads it.
            let files = named(by: variable) ?? []
            if !files.isEmpty || environment[variable, default: ""].isEmpty { sources[variable] = files }
        }
        return sources
    }

    /// The trust stores of Java, with the password that a command line or a variable gives.
    func javaStores(arguments: [String]) -> (paths: [String], password: String?) {
        let variables = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "JAVA_OPTS"].compactMap { environment[$0] }
        let words = (variables + arguments.filter { $0.utf8.count < 4096 }).flatMap { $0[...].parts(32) }
        func option(_ name: String) -> String? {
            let prefix = "-Djavax.net.ssl.\(name)="
            return words.last { $0.utf8.starts(with: prefix.utf8) }.map { String($0.dropFirst(prefix.count)) }
        }
        let programs = (searchPath.map { "\($0)/java" } + arguments.prefix(1).filter { $0.hasSuffix("/java") })
        var homes = programs.filter(fileExists).map { parentFolder(parentFolder(resolvedPath($0))) }
        homes += [environment["JAVA_HOME"]].compactMap(\.self)
        for directory in ["/usr/lib/jvm", "/opt", "\(home)/.sdkman/candidates/java"] {
            homes += TrustFile.expand("*", in: directory)
        }
        let paths = homes.flatMap { home in
            ["lib/security/cacerts", "lib/security/jssecacerts", "jre/lib/security/cacerts"].map { "\(home)/\($0)" }
        }
        return ((paths + [option("trustStore")].compactMap(\.self)).filter(fileExists), option("trustStorePassword"))
    }

    private var searchPath: [String] { (environment["PATH"] ?? "")[...].parts(58).map { String($0) } }

    /// What programs without a setting trust. The distribution's own Python uses its bundle.
    private var usual: [String] {
        let prefixes = searchPath.filter { $0.hasSuffix("/bin") && $0 != "/bin" && $0 != "/usr/bin" }.map(parentFolder)
        let packages = (prefixes + ["\(home)/.local"]).flatMap { TrustFile.expand("lib/python3*", in: $0) }
            .flatMap { ["\($0)/site-packages", "\($0)/dist-packages"] }
        let python = packages.flatMap { directory in Self.pythonBundles.map { "\(directory)/\($0)" } }
        let found = [system].compactMap(\.self) + (python + prefixes.map { "\($0)/ssl/cacert.pem" }).filter(fileExists)
        guard found.isEmpty else { return found }
        return (packages.map { "\($0)/pip/_vendor/certifi/cacert.pem" } + [fallback].compactMap(\.self)).filter(
            fileExists)
    }

    /// Nil if it is not set, and empty if it names no file.
    private func named(by variable: String) -> [String]? {
        environment[variable].map { $0.hasPrefix("/") && fileExists($0) ? [$0] : [] }
    }

    /// The files that the lines `KEY = VALUE` of a configuration file name.
    private static func values(of key: String, in path: String) -> [String] {
        TrustFile.read(path).split(separator: 10).compactMap { line in
            let sides = line.split(separator: UInt8(ascii: "="), maxSplits: 1).map {
                String(decoding: $0.filter { $0 != UInt8(ascii: "\"") }, as: UTF8.self).trimmed
            }
            guard sides.count == 2, sides[0].lowercased() == key, sides[1].hasPrefix("/") else { return nil }
            return fileExists(sides[1]) ? sides[1] : nil
        }
    }
}
