internal import CoveyArchive

/// Keeps the certificates that Covey has installed out of an image that is made of a VM's root.
struct InstalledTrust {
    private let certificates: Set<String>
    private let anchors: String
    private let bundle: String

    /// Nil if there are none.
    init?(_ store: SystemStore?) {
        guard let store, case let installed = store.installed, !installed.isEmpty else { return nil }
        certificates = Set(installed.values.joined())
        anchors = "\(resolvedPath(store.anchors))/\(PEM.namePrefix)"
        bundle = resolvedPath(store.bundle)
    }

    /// - Parameter path: As the packer of `/.` has it.
    func revision(of path: String) -> Packer.Revision {
        let path = String(path.utf8.starts(with: "/./".utf8) ? path.dropFirst(2) : path[...])
        if path.utf8.starts(with: anchors.utf8) { return .omit }
        if path == bundle { return .replace(PEM.merged(TrustFile.read(path), removing: certificates, adding: [])) }
        if ProgramBundle.matches(path) {
            return ProgramBundle.withoutSection(TrustFile.read(path)).map { .replace($0) } ?? .keep
        }
        guard path.utf8.reversed().starts(with: "cacerts".utf8.reversed()) else { return .keep }
        return JavaKeyStore([]).added(to: TrustFile.read(path), password: nil).map { .replace($0) } ?? .keep
    }
}
