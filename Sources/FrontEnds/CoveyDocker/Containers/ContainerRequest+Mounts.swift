internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel

extension ContainerRequest {
    /// Clients may name one path in several fields; the first counts.
    ///
    /// - Parameter socket: Ours. A mount of it, or of Docker's, gives the guest a socket with fewer rights.
    mutating func addMounts(socket: String) throws {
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
        // A volume cannot cover /run, where the guest agent keeps its files.
        for path in try body.keys("Volumes") + image.volumes where Self.clean(path) != "/run" {
            add(volume: "", at: path, readOnly: false)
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
            add(share: source, at: path, readOnly: readOnly, creates: try options.flag("CreateMountpoint"), sockets)
        case "volume":
            let options = try mount.object("VolumeOptions")
            try options.refuse("Subpath", because: "mount the whole volume")
            try VolumeRoutes.check(driver: options.object("DriverConfig"), name: "Name", options: "Options")
            if try options.flag("NoCopy") { try check(option: "nocopy") }
            volumeLabels[source] = try options.markedLabels()
            add(volume: source, at: path, readOnly: readOnly)
        case "tmpfs":
            let options = try mount.object("TmpfsOptions")
            let words = try [
                options.positive("SizeBytes").map { "size=\($0)" },
                options.positive("Mode").map { "mode=\(String($0, radix: 8))" }, readOnly ? "ro" : nil,
            ]
            vm.runtimeOptions.tmpfs.append(TmpfsMount(path: Self.clean(path), options: words.compactMap(\.self)))
        case let other: throw CoveyError.refusing("the mount type \"\(other)\"", "use bind, volume or tmpfs")
        }
    }

    private mutating func add(bind: String, _ sockets: [String]) throws {
        let parts = bind.split(separator: ":", omittingEmptySubsequences: false).map(String.init)
        guard parts.count <= 3, !parts.prefix(2).contains("") else {
            throw CoveyError(.invalid, "invalid volume specification: '\(bind)'")
        }
        guard parts.count > 1 else { return add(volume: "", at: bind, readOnly: false) }
        let options = parts.dropFirst(2).flatMap { $0.split(separator: ",") }.map(String.init)
        for option in options { try check(option: option) }
        if bind.hasPrefix("/") {
            add(share: parts[0], at: parts[1], readOnly: options.contains("ro"), creates: true, sockets)
        } else {
            add(volume: parts[0], at: parts[1], readOnly: options.contains("ro"))
        }
    }

    private mutating func check(option: String) throws {
        if option == "nocopy" { return warnings.append("nocopy has no effect: a new volume gets the image's files") }
        guard !["ro", "rw", "z", "Z", "cached", "delegated", "consistent", "private", "rprivate"].contains(option)
        else { return }
        throw CoveyError.refusing("the mount option \(option)", "use ro or rw; mounts do not propagate between kernels")
    }

    private mutating func add(share source: String, at path: String, readOnly: Bool, creates: Bool, _ sockets: [String])
    {
        guard !isMounted(path) else { return }
        if sockets.contains(Self.clean(source)) {
            vm.runtimeOptions.dockerSocket = Self.clean(path)
            return
        }
        vm.shares.append(SharedFolder(hostPath: source, path: Self.clean(path), readOnly: readOnly))
        if creates { directories.append(source) }
    }

    private mutating func add(volume: String, at path: String, readOnly: Bool) {
        if !isMounted(path) {
            vm.volumes.append(VolumeMount(volume: volume, path: Self.clean(path), readOnly: readOnly))
        }
    }

    private func isMounted(_ path: String) -> Bool {
        let paths: [String] = vm.volumes.map(\.path) + vm.shares.map(\.path) + vm.runtimeOptions.tmpfs.map(\.path)
        return paths.contains(Self.clean(path)) || vm.runtime?.dockerSocket == Self.clean(path)
    }

    private static func clean(_ path: String) -> String {
        "/" + path.split(separator: "/").filter { $0 != "." }.joined(separator: "/")
    }
}
