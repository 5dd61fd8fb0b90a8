internal import CoveySystem
internal import Glibc

/// Where a process, and those that it starts, would find their CAs without Covey.
///
/// A variable that a program prefers to its own settings is never introduced: requests prefers `REQUESTS_CA_BUNDLE` and
/// `CURL_CA_BUNDLE` to a session's `verify`, and git, pip and npm prefer theirs to a project's configuration.
struct ClientStores {
    /// Variables whose file is trusted beside a program's own CAs.
    static let adding = ["NODE_EXTRA_CA_CERTS", "DENO_CERT"]

    /// Variables that matter only if they are set.
    private static let optional: [String] = [
        "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE", "AWS_CA_BUNDLE", "CARGO_HTTP_CAINFO", "NIX_SSL_CERT_FILE",
        "GIT_SSL_CAINFO", "PIP_CERT", "npm_config_cafile", "NPM_CONFIG_CAFILE",
    ]

    /// The settings that name a file. A relative path is in the home directory.
    private static let settings: [(key: String, files: [String])] = [
        ("sslcainfo", ["/etc/gitconfig", ".gitconfig", ".config/git/config"]),
        ("cert", ["/etc/pip.conf", ".pip/pip.conf", ".config/pip/pip.conf"]),
        ("cafile", ["/usr/local/etc/npmrc", ".npmrc"]),
    ]

    /// What Python's packages bring along. pip has a certifi of its own.
    static let pythonBundles: [String] = [
        "certifi/cacert.pem", "grpc/_cython/_credentials/roots.pem", "botocore/cacert.pem",
    ]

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
        for variable in Self.optional { sources[variable] = named(by: variable) }
        // Without other CAs, a variable would take away those that are built into a program. These two name only
        // defaults, but httpx and rustls would no longer keep to a directory that the process has been given.
        let hasDirectory: Bool = environment["SSL_CERT_DIR"].map { $0 != system.map(parentFolder) } ?? false
        sources["SSL_CERT_FILE"] = named(by: "SSL_CERT_FILE") ?? (hasDirectory ? [] : usual)
        sources["GRPC_DEFAULT_SSL_ROOTS_FILE_PATH"] = named(by: "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH") ?? usual
        sources = sources.filter { !$0.value.isEmpty }
        for variable in Self.adding {
            // A file that does not exist yet may be written before the program reads it.
            let files = named(by: variable) ?? []
            if !files.isEmpty || environment[variable, default: ""].isEmpty { sources[variable] = files }
        }
        return sources
    }

    /// The files that get Covey's CAs in place: those of Python's packages, and those that settings name.
    ///
    /// - Parameter directory: Where the process starts.
    func programBundles(arguments: [String], directory: String?) -> [String] {
        let words: [Substring] = arguments.filter { $0.utf8.count < 4096 }.flatMap { $0[...].parts(32) }
        let programs: [String] = words.prefix(256).map { String($0) }.compactMap { word in
            word.hasPrefix("/") ? word : directory.map { "\($0)/\(word)" }
        }
        var prefixes: [String] = self.prefixes + ["\(home)/.local"] + [environment["VIRTUAL_ENV"]].compactMap(\.self)
        prefixes += programs.map(parentFolder).filter { $0.hasSuffix("/bin") }.map(parentFolder)
        prefixes += directory.map { ["\($0)/.venv", "\($0)/venv"] } ?? []
        let names: [String] = Self.pythonBundles + ["pip/_vendor/certifi/cacert.pem"]
        let python: [String] = packages(in: Array(Set(prefixes))).flatMap { folder in names.map { "\(folder)/\($0)" } }
        let configured: [String] = Self.settings.flatMap { key, files in
            files.flatMap { Self.values(of: key, in: $0.hasPrefix("/") ? $0 : "\(home)/\($0)") }
        }
        return python.filter(fileExists) + configured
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

    /// The installations on `PATH`, except the distribution's, whose Python uses its bundle.
    private var prefixes: [String] {
        searchPath.filter { $0.hasSuffix("/bin") && $0 != "/bin" && $0 != "/usr/bin" }.map(parentFolder)
    }

    private func packages(in prefixes: [String]) -> [String] {
        prefixes.flatMap { TrustFile.expand("lib/python3*", in: $0) }
            .flatMap { ["\($0)/site-packages", "\($0)/dist-packages"] }
    }

    /// What programs without a setting trust.
    private var usual: [String] {
        let packages: [String] = packages(in: prefixes + ["\(home)/.local"])
        let python = packages.flatMap { directory in Self.pythonBundles.prefix(2).map { "\(directory)/\($0)" } }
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
