internal import CoveyModel

extension MachineValidation {
    private static let mostRuntimeItems = 64

    /// Validates runtime options. `taken` are the mount points of the VM's volumes, scratch disk and shares.
    func check(runtime: RuntimeOptions?, taken: [String]) throws(CoveyError) {
        guard let runtime else { return }
        let sysctls = runtime.sysctls ?? [:]
        guard
            max(runtime.tmpfs.count, runtime.ulimits.count, sysctls.count, runtime.extraHosts.count)
                <= Self.mostRuntimeItems
        else {
            throw CoveyError(
                .invalid, "too many tmpfs mounts, ulimits, sysctls or extra hosts",
                remedy: "use at most \(Self.mostRuntimeItems) of each")
        }
        try check(user: runtime.user, workingDirectory: runtime.workingDirectory)
        if let path = runtime.dockerSocket { try check(path: path, of: "the Docker socket", isDevice: false) }
        if let name = runtime.hostname { try check(hostname: name) }
        if let signal = runtime.stopSignal, LinuxSignal.number(signal) == nil {
            throw CoveyError(
                .invalid, "unknown signal \"\(signal)\"", remedy: "use a name such as SIGINT, or 1 to 64")
        }
        try check(words: runtime.groups, "group")
        if let resolver = runtime.resolver {
            try check(
                words: resolver.servers.map(\.description) + resolver.searchDomains + resolver.options, "DNS option")
        }
        try runtime.confinement?.check()
        for path in runtime.unseededPaths { try check(subpath: path, at: path) }
        for limit in runtime.ulimits { try limit.check() }
        for (name, value) in sysctls.sorted(by: { $0.key < $1.key }) { try check(sysctl: name, value) }
        var paths = Set(taken.map(Self.plain))
        try check(views: runtime.volumeViews, &paths)
        for mount in runtime.tmpfs {
            try mount.check()
            let path = Self.plain(mount.path)
            if path != "/run" && path != "/dev/shm" { try check(path: path, of: "a tmpfs", isDevice: false) }
            guard paths.insert(path).inserted else {
                throw CoveyError(.invalid, "two file systems are mounted at \(path)", remedy: "give each its own path")
            }
        }
    }

    private func check(views: [VolumeView], _ taken: inout Set<String>) throws(CoveyError) {
        guard views.count <= Self.mostRuntimeItems else {
            throw CoveyError(.invalid, "too many mounts of volumes", remedy: "use at most \(Self.mostRuntimeItems)")
        }
        taken.subtract(views.map(\.mount))
        for view in views {
            try check(path: view.path, of: "a volume", isDevice: false)
            try check(subpath: view.subpath, at: view.path)
            guard taken.insert(Self.plain(view.path)).inserted else {
                throw CoveyError(
                    .invalid, "two file systems are mounted at \(view.path)", remedy: "give each its own path")
            }
        }
    }

    func check(subpath: String, at path: String) throws(CoveyError) {
        let parts = subpath.split(separator: "/")
        guard subpath == parts.map({ "/\($0)" }).joined(), !parts.contains(".."), subpath.utf8.count <= 1024,
            !subpath.utf8.contains(0)
        else {
            throw CoveyError(
                .invalid, "the subpath of the volume at \(path) is not valid",
                remedy: "name a file or directory within the volume, without ..")
        }
    }

    func check(user: String?, workingDirectory: String?) throws(CoveyError) {
        for case let text? in [user, workingDirectory]
        where text.isEmpty || text.utf8.count > 4096 || text.utf8.contains(0) {
            throw CoveyError(
                .invalid, "the user or working directory is empty or too long", remedy: "omit it to use the image's")
        }
        if let path = workingDirectory, !path.hasPrefix("/") {
            throw CoveyError(.invalid, "the working directory \(path) is not absolute", remedy: "start it with /")
        }
    }

    private func check(words: [String], _ what: String) throws(CoveyError) {
        guard words.count <= Self.mostRuntimeItems else {
            throw CoveyError(.invalid, "too many \(what)s", remedy: "use at most \(Self.mostRuntimeItems)")
        }
        for word in words where !(1...253).contains(word.utf8.count) || !word.utf8.allSatisfy({ $0 > 32 && $0 < 127 }) {
            throw CoveyError(
                .invalid, "the \(what) \"\(word.prefix(64))\" is not valid", remedy: "write it without spaces")
        }
    }

    private func check(hostname: String) throws(CoveyError) {
        guard hostname.utf8.count <= 64, Self.isDottedName(hostname), !hostname.hasPrefix("-") else {
            throw CoveyError(
                .invalid, "the host name \"\(hostname)\" is not valid",
                remedy: "use at most 64 letters, digits, hyphens and dots")
        }
    }

    private func check(sysctl name: String, _ value: String) throws(CoveyError) {
        guard name.utf8.count <= 256, Self.isDottedName(name), (1...1024).contains(value.utf8.count),
            !value.utf8.contains(0)
        else {
            throw CoveyError(
                .invalid, "sysctl \"\(name)\" is not valid", remedy: "write NAME=VALUE, such as net.core.somaxconn=1024"
            )
        }
    }

    private static func isDottedName(_ text: String) -> Bool {
        text.split(separator: ".", omittingEmptySubsequences: false).allSatisfy { label in
            !label.isEmpty && label.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-" || $0 == "_") }
        }
    }
}
