internal import CoveyModel

extension MachineValidation {
    private static let otherWays = "alternatively, use covey cp or covey workspace"
    private static let longestPath = 4095

    /// Whether a machine can see folders of the host as a request wants it. Whether they are there is found out with their
    /// user's rights alone, when the machine starts.
    func check(shares spec: MachineSpec) throws(CoveyError) {
        guard !spec.shares.isEmpty else { return }
        try check(onExpiry: spec.onExpiry, shares: spec.shares)
        guard spec.shares.count <= SharedFolder.limit else {
            throw CoveyError(
                .invalid, "too many shared directories (\(spec.shares.count))",
                remedy: "share at most \(SharedFolder.limit), or share a common parent directory")
        }
        if let driver = spec.driver, !driver.sharesFolders {
            let able = DriverName.allCases.filter(\.sharesFolders).map(\.rawValue).joined(separator: " and ")
            throw CoveyError(
                .unsupported, "the \(driver.rawValue) driver does not support shared directories",
                remedy: "\(able) support them; \(MachineValidation.otherWays)")
        }
        var paths = Set(spec.volumes.map { MachineValidation.plain($0.path) })
        if let scratch = spec.scratch { paths.insert(MachineValidation.plain(scratch.path)) }
        for folder in spec.shares {
            let host = folder.hostPath
            guard host.hasPrefix("/"), host.utf8.count <= MachineValidation.longestPath, !host.utf8.contains(0) else {
                throw CoveyError(
                    .invalid, "the shared directory \"\(host)\" is not an absolute path", remedy: "use an absolute path"
                )
            }
            try check(path: folder.path, of: "shared directory \(host)", isDevice: false)
            try check(subpath: folder.subpath ?? "", at: folder.path)
            guard paths.insert(MachineValidation.plain(folder.path)).inserted else {
                throw CoveyError(
                    .invalid, "two file systems are mounted at \(MachineValidation.plain(folder.path))",
                    remedy: "give each its own path")
            }
        }
    }

    func check(onExpiry: ExpiryAction?, shares: [SharedFolder]) throws(CoveyError) {
        guard onExpiry == .suspend, !shares.isEmpty else { return }
        throw CoveyError(
            .unsupported, "a VM with a shared directory cannot be suspended at expiry", remedy: "use --on-expiry stop")
    }
}

extension MachineResolution {
    /// The folders with their tags, and with the rights of the caller.
    /// Errors: ``ErrorCode/denied`` where the caller is not known to be on this host.
    func shares(_ wanted: [SharedFolder]) throws(CoveyError) -> [SharedFolder] {
        guard !wanted.isEmpty else { return [] }
        guard let rights = HostRights.ofCaller else {
            throw CoveyError(
                .denied, "only local clients on the daemon's Unix socket can share host directories",
                remedy: "run covey on the host itself, or copy files with covey cp")
        }
        guard rights.groups.count <= SharedFolder.mostGroups else {
            throw CoveyError(
                .unsupported, "user \(rights.uid) is in too many groups (\(rights.groups.count)) to share directories",
                remedy: "drop to at most \(SharedFolder.mostGroups) groups, for example with sg or setpriv")
        }
        return wanted.enumerated().map { index, folder in
            var shared = SharedFolder(
                tag: "covey-share-\(index)", hostPath: folder.hostPath, path: MachineValidation.plain(folder.path),
                readOnly: folder.readOnly, uid: rights.uid, gid: rights.gid, groups: rights.groups)
            shared.bind = folder.bind
            shared.subpath = folder.subpath
            shared.noLock = folder.noLock
            return shared
        }
    }
}
