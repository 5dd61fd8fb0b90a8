internal import CoveyBuild
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel

extension ContainerRequest {
    private static let kernelDirectories = [
        ("/dev", "the VM has its own devices, with FUSE, TUN and loop devices"),
        ("/sys", "the VM has its own, with writable cgroups"), ("/proc", "the VM has its own"),
    ]
    /// What a container has at these paths, in place of a bind mount.
    private static let provided = [
        ("/dev/shm", "its own, which can hold all of its memory"),
        ("/sys/fs/cgroup", "its own cgroup, which it can write to"),
        ("/lib/modules", "the modules of its own kernel"), ("/usr/lib/modules", "the modules of its own kernel"),
    ]

    /// Clients may name one path in several fields; the first counts.
    ///
    /// - Parameter socket: Ours. A mount of it, or of Docker's, gives the guest a socket with fewer rights.
    mutating func addMounts(socket: String, inheriting inherited: [(MachineSpec, readOnly: Bool)]) throws {
        let sockets = [socket, "/var/run/docker.sock", "/run/docker.sock"].map(Self.clean)
        let counts = try [
            host.objects("Mounts").count, host.texts("Binds").count, host.keys("Tmpfs").count,
            body.keys("Volumes").count,
        ]
        guard counts.allSatisfy({ $0 <= 128 }) else {
            throw CoveyError(.invalid, "too many mounts", remedy: "mount a common parent directory")
        }
        vm.runtimeOptions.readOnlyRoot = try host.flag("ReadonlyRootfs")
        for mount in try host.objects("Mounts") { try add(mount, sockets) }
        for bind in try host.texts("Binds") { try add(bind: bind, sockets) }
        for (path, options) in try host.pairs("Tmpfs").sorted(by: <) {
            vm.runtimeOptions.tmpfs.append(
                TmpfsMount(path: Self.clean(path), options: options.split(separator: ",").map(String.init)))
        }
        if let size = try host.positive("ShmSize"), !isMounted("/dev/shm") {
            vm.runtimeOptions.tmpfs.append(TmpfsMount(sharedMemory: ByteCount(size)))
        }
        for (other, readOnly) in inherited {
            for mount in other.declaredVolumes {
                for view in other.views(of: mount) {
                    try add(volume: mount.volume, view.subpath, at: view.path, readOnly: readOnly || view.readOnly)
                }
            }
            for share in other.shares {
                try add(
                    share: share.hostPath, share.subpath, at: share.path, readOnly: readOnly || share.readOnly,
                    creates: false, sockets
                )
            }
        }
        // A volume cannot cover /run, where the guest agent keeps its files.
        for path in try body.keys("Volumes") + image.volumes where Self.clean(path) != "/run" {
            try add(volume: "", at: path, readOnly: false)
        }
    }

    private mutating func add(_ mount: Fields, _ sockets: [String]) throws {
        let (source, path, readOnly) = try (
            mount.text("Source") ?? "", mount.text("Target") ?? "", mount.flag("ReadOnly")
        )
        switch try mount.text("Type") ?? "" {
        case "bind":
            let options = try mount.object("BindOptions")
            try options.refuse("NonRecursive", because: "mount a directory that has no mounts below it")
            try check(option: options.text("Propagation") ?? "rprivate")
            try add(share: source, at: path, readOnly: readOnly, creates: options.flag("CreateMountpoint"), sockets)
        case "volume":
            let options = try mount.object("VolumeOptions")
            let driver = try VolumeOptions(options.object("DriverConfig"), name: "Name", options: "Options")
            let subpath = try options.text("Subpath").map(Self.clean).flatMap { $0 == "/" ? nil : $0 } ?? ""
            guard subpath.isEmpty || !source.isEmpty, !subpath.split(separator: "/").contains("..") else {
                throw CoveyError(.invalid, "a subpath must be within a named volume", remedy: "name one, and omit ..")
            }
            if !driver.given.isEmpty, volumeOptions[source] == nil { volumeOptions[source] = driver }
            if try options.flag("NoCopy") { vm.runtimeOptions.unseededPaths.append(Self.clean(path)) }
            steps.volumeLabels[source] = try options.markedLabels()
            try add(volume: source, subpath, at: path, readOnly: readOnly)
            volumeOptions[""] = nil
        case "tmpfs":
            let options = try mount.object("TmpfsOptions")
            let words = try [
                options.positive("SizeBytes").map { "size=\($0)" },
                options.positive("Mode").map { "mode=\(String($0, radix: 8))" }, readOnly ? "ro" : nil,
            ]
            try options.refuse("Options", because: "give them with --tmpfs PATH:OPTIONS")
            vm.runtimeOptions.tmpfs.append(TmpfsMount(path: Self.clean(path), options: words.compactMap(\.self)))
        case let other: throw CoveyError.refusing("the mount type \"\(other)\"", "use bind, volume or tmpfs")
        }
    }

    private mutating func add(bind: String, _ sockets: [String]) throws {
        let parts = bind.split(separator: ":", omittingEmptySubsequences: false).map(String.init)
        guard parts.count <= 3, !parts.prefix(2).contains("") else {
            throw CoveyError(.invalid, "invalid volume specification: '\(bind)'")
        }
        guard parts.count > 1 else { return try add(volume: "", at: bind, readOnly: false) }
        let options = parts.dropFirst(2).flatMap { $0.split(separator: ",") }.map(String.init)
        for option in options where option != "nocopy" { try check(option: option) }
        if options.contains("nocopy") { vm.runtimeOptions.unseededPaths.append(Self.clean(parts[1])) }
        if bind.hasPrefix("/") {
            try add(share: parts[0], at: parts[1], readOnly: options.contains("ro"), creates: true, sockets)
        } else {
            try add(volume: parts[0], at: parts[1], readOnly: options.contains("ro"))
        }
    }

    private func check(option: String) throws {
        guard !["ro", "rw", "z", "Z", "cached", "delegated", "consistent", "private", "rprivate"].contains(option)
        else { return }
        throw CoveyError.refusing("the mount option \(option)", "use ro or rw; mounts do not propagate between kernels")
    }

    private mutating func add(
        share source: String, _ subpath: String? = nil, at path: String, readOnly: Bool, creates: Bool,
        _ sockets: [String]
    )
        throws
    {
        guard !isMounted(path) else { return }
        if sockets.contains(Self.clean(source)) {
            vm.runtimeOptions.dockerSocket = Self.clean(path)
            return
        }
        if Self.clean(source) == Self.clean(path), HostOptions.isProvided(device: Self.clean(path)) {
            return boundDevices.append(Self.clean(path))
        }
        for (directory, own) in Self.provided where "\(Self.clean(path))/".hasPrefix("\(directory)/") {
            // A file of the user's in these would be missed.
            guard Self.clean(path) == directory || directory.hasSuffix("modules") else { continue }
            return warnings.append("the host's \(source) is not mounted: the container has \(own)")
        }
        if let (directory, alternative) = Self.kernelDirectories.first(where: {
            "\(Self.clean(path))/".hasPrefix("\($0.0)/")
        }) {
            throw CoveyError.refusing("a bind mount in \(directory)", "omit it: \(alternative)")
        }
        var share = SharedFolder(hostPath: source, path: Self.clean(path), readOnly: readOnly || source == "/dev/null")
        share.bind = true
        share.subpath = subpath
        vm.shares.append(share)
        if creates { directories.append(source) }
    }

    private mutating func add(volume: String, _ subpath: String = "", at path: String, readOnly: Bool) throws {
        guard !isMounted(path) else { return }
        let path = Self.clean(path)
        if case .bind(let directory, let isReadOnly)? = volumeOptions[volume]?.kind {
            try volumeOptions[volume]?.checkEnforced()
            if !volume.isEmpty { boundVolumes[path] = volume }
            return try add(
                share: directory, subpath.unlessEmpty, at: path, readOnly: readOnly || isReadOnly, creates: false, [])
        }
        if volume.isEmpty, case .tmpfs(let flags)? = volumeOptions[volume]?.kind {
            let options: [String] = ["exec"] + flags + (readOnly ? ["ro"] : [])
            return vm.runtimeOptions.tmpfs.append(TmpfsMount(path: path, options: options))
        }
        if steps.volumeLabels[volume] == nil { steps.volumeLabels[volume] = [dockerLabel: ""] }
        var view = VolumeView(mount: path, subpath: subpath, path: path, readOnly: readOnly)
        guard !volume.isEmpty, let index = vm.volumes.firstIndex(where: { $0.volume == volume }) else {
            vm.volumes.append(VolumeMount(volume: volume, path: path, readOnly: readOnly))
            if !subpath.isEmpty { vm.runtimeOptions.volumeViews.append(view) }
            return
        }
        let first = vm.volumes[index]
        if !vm.runtimeOptions.volumeViews.contains(where: { $0.mount == first.path }) {
            vm.runtimeOptions.volumeViews.append(
                VolumeView(mount: first.path, path: first.path, readOnly: first.readOnly))
        }
        view.mount = first.path
        vm.runtimeOptions.volumeViews.append(view)
        vm.volumes[index].readOnly = first.readOnly && readOnly
    }

    private func isMounted(_ path: String) -> Bool {
        var paths: [String] = vm.volumes.map(\.path) + vm.shares.map(\.path) + vm.runtimeOptions.tmpfs.map(\.path)
        paths += vm.runtimeOptions.volumeViews.map(\.path)
        return paths.contains(Self.clean(path)) || vm.runtime?.dockerSocket == Self.clean(path)
    }

    private static func clean(_ path: String) -> String {
        "/" + path.split(separator: "/").filter { $0 != "." }.joined(separator: "/")
    }
}
