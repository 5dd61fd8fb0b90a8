internal import CoveyGuestProtocol
internal import CoveySystem
internal import Glibc

/// Makes a VM's programs trust some CAs beside all that they trust already.
///
/// The distribution's store, Java's and each ``ProgramBundle`` get them on the disk. Other programs get variables, which name a bundle of
/// Covey's CAs and those that the program would have used.
package final class GuestTrust {
    private let directory: String
    private let findStore: () -> SystemStore?
    private let isOwn: (String) -> Bool
    private let bundles: JoinedBundles
    private let loop: EventLoop
    /// Where packages are watched; nil for nowhere.
    private let watched: String?
    private var watch: PackageWatch?
    private var certificates: [String] = []
    /// The programs' own bundles that have been found.
    private var known: Set<String> = []
    /// What is to be installed before the next process starts.
    private var pending: [String]?
    /// Whether Java's stores may have certificates of an earlier boot.
    private var hasLeftovers = false
    /// The stores on the disk as they were last seen, and whether they had the certificates then.
    private var seen: [String: (stamp: TrustFile.Stamp?, isComplete: Bool)] = [:]

    private var ownBundle: String { "\(directory)/certificates.pem" }
    private var hostBundle: String { "\(directory)/host-certificates.pem" }

    /// Continues with what an earlier agent of this boot has installed.
    init(
        loop: EventLoop, directory: String = "/run/covey/etc", findStore: @escaping () -> SystemStore? = { .current },
        isOwn: @escaping (String) -> Bool = TrustFile.isOnRootDisk, watching watched: String? = "/"
    ) {
        self.loop = loop
        self.watched = watched
        self.directory = directory
        self.findStore = findStore
        self.isOwn = isOwn
        bundles = JoinedBundles(in: "\(directory)/bundles", loop: loop)
        certificates = PEM.certificates(in: TrustFile.read(ownBundle))
        bundles.set(certificates)
    }

    /// Whether a variable that replaces a program's own CAs has others to name.
    var hasPublicRoots: Bool { systemStore != nil || fileExists(hostBundle) }

    private var systemStore: SystemStore? { findStore().flatMap { fileExists($0.bundle) ? $0 : nil } }

    /// Makes the VM trust exactly these beside the image's own. A failure is on the console.
    func install(_ texts: [String]) {
        pending = nil
        certificates = texts.flatMap { PEM.certificates(in: Array($0.utf8)) }
        seen = [:]
        if !certificates.isEmpty { store(Array(certificates.joined().utf8), in: ownBundle) }
        bundles.set(certificates)
        if let store = findStore() { settle(store) }
        for path in known { settle(bundle: path) }
    }

    /// The same, but only when a process is prepared.
    func installLater(_ texts: [String]) { pending = texts }

    /// The same in a running VM, where none means no change. They are on its disk when this returns.
    func update(
        _ texts: [String],
        sync: (String) throws(SystemError) -> Void = { path throws(SystemError) in try FileWriter.sync(path) }
    ) {
        guard !texts.isEmpty, texts.flatMap({ PEM.certificates(in: Array($0.utf8)) }) != certificates else { return }
        install(texts)
        for path in findStore()?.paths ?? [] where isOwn(path) {
            attempt { () throws(SystemError) in try sync(path) }
        }
    }

    /// Keeps the host's CAs if the image has none.
    func offer(publicRoots: [UInt8]) { if !publicRoots.isEmpty, !hasPublicRoots { store(publicRoots, in: hostBundle) } }

    /// Brings the stores of a new process up to date, and returns the variables that it needs.
    func prepare(_ environment: [String: String], arguments: [String] = [], directory: String? = nil)
        -> [String: String]
    {
        if let pending { install(pending) }
        guard !certificates.isEmpty || hasLeftovers else { return [:] }
        let system = systemStore
        let clients = ClientStores(
            environment: environment, home: environment["HOME"] ?? "/root", system: system?.bundle, fallback: hostBundle
        )
        let java = clients.javaStores(arguments: arguments)
        for path in Set(java.paths.map(resolvedPath)) where isChanged(path) { settle(java: path, java.password) }
        let own: [String] = clients.programBundles(arguments: arguments, directory: directory)
        for path in Set(own.map(resolvedPath)) where isChanged(path) { settle(bundle: path) }
        guard !certificates.isEmpty else { return [:] }
        watchPackages()
        if let system, isChanged(system.bundle) { settle(system) }
        let complete = system.flatMap { seen[$0.bundle]?.isComplete == true ? $0.bundle : nil }
        return clients.sources.compactMapValues { sources in
            guard let first = sources.first else { return ownBundle }
            let isSystem = first == complete || complete.map(resolvedPath) == resolvedPath(first)
            return sources.count == 1 && isSystem || sources == [ownBundle] ? first : bundles.path(joining: sources)
        }
    }

    /// Returns the variables for an image's init. systemd passes them on only if its configuration has them.
    func prepareInit() -> [String] {
        let variables = prepare(["PATH": defaultSearchPath]).map { "\($0)=\($1)" }.sorted()
        guard !variables.isEmpty else { return [] }
        let text = "[Manager]\nDefaultEnvironment=\(variables.joined(separator: " "))\n"
        if fileExists("/etc/systemd") { store(Array(text.utf8), in: "/run/systemd/system.conf.d/covey-trust.conf") }
        return variables
    }

    private func isChanged(_ path: String) -> Bool { seen[path]?.stamp != TrustFile.Stamp(path) }

    private func settle(_ store: SystemStore) {
        var isComplete = false
        if isOwn(store.bundle) || isOwn("/etc") {
            attempt { () throws(SystemError) in
                if try store.settle(certificates, isOwn: isOwn) { hasLeftovers = true }
                isComplete = isOwn(store.bundle)
            }
        }
        // The root may have become read-only since the bundle got them.
        if !isComplete, !certificates.isEmpty {
            isComplete = Set(PEM.certificates(in: TrustFile.read(store.bundle))).isSuperset(of: certificates)
        }
        seen[store.bundle] = (TrustFile.Stamp(store.bundle), isComplete)
    }

    private func settle(bundle path: String) {
        guard ProgramBundle.matches(path), path != systemStore.map({ resolvedPath($0.bundle) }) else { return }
        defer { seen[path] = (TrustFile.Stamp(path), true) }
        guard isOwn(path) else { return }
        if known.count < 256 { known.insert(path) }
        attempt { () throws(SystemError) in try ProgramBundle.settle(path, certificates) }
    }

    /// A package may be installed and used by one command. Without the watch, the next process finds it.
    private func watchPackages() {
        guard watch == nil, let watched else { return }
        watch = try? PackageWatch(on: watched, loop: loop) { [weak self] path in
            if self?.isChanged(path) == true { self?.settle(bundle: path) }
        }
    }

    private func settle(java path: String, _ password: String?) {
        defer { seen[path] = (TrustFile.Stamp(path), true) }
        guard isOwn(path) else { return }
        let old = TrustFile.read(path)
        guard let new = JavaKeyStore(certificates).added(to: old, password: password) else {
            return agentLog("cannot add certificates to \(path): its format or its password is not known")
        }
        if new != old { attempt { () throws(SystemError) in try TrustFile.replace(path, with: new) } }
    }

    private func store(_ bytes: [UInt8], in path: String) {
        attempt { () throws(SystemError) in
            try makeFolder(parentFolder(path), mode: 0o755)
            try writeFileAtomically(path, bytes, mode: 0o644)
        }
    }
}

extension GuestHello {
    /// Records what the VM has been given, so that a later host sends only what is missing.
    mutating func note(_ secrets: GuestSecrets, _ trust: GuestTrust?) {
        hasSecrets = secrets.hasValues
        certificateChecksum = secrets.certificateChecksum ?? certificateChecksum
        hasPublicRoots = trust?.hasPublicRoots == true
    }
}
