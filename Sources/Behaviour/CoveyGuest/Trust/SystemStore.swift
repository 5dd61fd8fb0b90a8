internal import CoveySystem
internal import Glibc

/// A distribution's CAs.
///
/// Covey's go where the distribution's tool looks for an administrator's, and into the bundle that it makes of them. Its
/// next run thus keeps them. A mount over the bundle would make that run fail, since it renames a new file into place.
struct SystemStore: Equatable {
    /// All that programs trust.
    var bundle: String
    /// The directory of the administrator's, one file each.
    var anchors: String
    /// How the names of those end.
    var suffix = ".pem"

    /// Also that of Ubuntu, Alpine and Gentoo.
    static let debian = SystemStore(
        bundle: "/etc/ssl/certs/ca-certificates.crt", anchors: "/usr/local/share/ca-certificates", suffix: ".crt")

    /// Fedora's, Arch's and SUSE's come first, since they may have Debian's path as a link.
    private static let known = [
        SystemStore(
            bundle: "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", anchors: "/etc/pki/ca-trust/source/anchors"),
        SystemStore(
            bundle: "/etc/ca-certificates/extracted/tls-ca-bundle.pem",
            anchors: "/etc/ca-certificates/trust-source/anchors"),
        SystemStore(bundle: "/var/lib/ca-certificates/ca-bundle.pem", anchors: "/etc/pki/trust/anchors"), debian,
    ]

    /// This VM's, or the one that its package manager would install.
    static var current: SystemStore? {
        known.first { fileExists($0.bundle) } ?? (fileExists("/etc/apt") || fileExists("/etc/apk") ? debian : nil)
    }

    /// Covey's certificates among the anchors, by the name of their file.
    var installed: [String: [String]] {
        let names = ((try? listFolder(anchors)) ?? []).filter { $0.hasPrefix(PEM.namePrefix) && $0.hasSuffix(suffix) }
        return names.reduce(into: [:]) { $0[$1] = PEM.certificates(in: TrustFile.read("\(anchors)/\($1)")) }
    }

    /// The files and directories that ``settle(_:isOwn:)`` writes.
    var paths: [String] { [bundle] + installed.keys.sorted().map { "\(anchors)/\($0)" } + [anchors] }

    /// Makes it have these, and none that Covey has added before. A bundle that is mounted stays as it is.
    ///
    /// - Returns: Whether Covey had added any before.
    @discardableResult
    func settle(_ wanted: [String], isOwn: (String) -> Bool = TrustFile.isOnRootDisk) throws(SystemError) -> Bool {
        let before = installed
        guard !wanted.isEmpty || !before.isEmpty else { return false }
        let after = Dictionary(wanted.map { (PEM.name(of: $0) + suffix, $0) }) { first, _ in first }
        if fileExists(bundle), isOwn(bundle) {
            if before.isEmpty {
                try TrustFile.write(Array(("\n" + wanted.joined()).utf8), to: bundle, .append)
            } else {
                let old = try readFile(bundle)
                let new = PEM.merged(old, removing: Set(before.values.joined()).subtracting(wanted), adding: wanted)
                if new != old { try TrustFile.replace(bundle, with: new) }
            }
        }
        if !fileExists(anchors) { try makeFolder(anchors, mode: 0o755) }
        guard isOwn(anchors) else { return !before.isEmpty }
        for (name, certificate) in after where before[name] != [certificate] {
            try TrustFile.write(Array(certificate.utf8), to: "\(anchors)/\(name)", [.create, .truncate])
        }
        for name in before.keys where after[name] == nil { try removeFile("\(anchors)/\(name)") }
        return !before.isEmpty
    }
}
