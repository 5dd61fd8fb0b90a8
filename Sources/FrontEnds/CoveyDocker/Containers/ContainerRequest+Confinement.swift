internal import CoveyHTTP
internal import CoveyModel

extension ContainerRequest {
    /// It must follow the mounts and the process.
    mutating func addConfinement() throws {
        var options: Confinement = Confinement()
        options.privileged = try host.flag("Privileged")
        options.addedCapabilities = try capabilities("CapAdd")
        options.droppedCapabilities = try capabilities("CapDrop")
        options.deviceRules = try host.texts("DeviceCgroupRules")
        options.devices = try devices()
        if let limit = try host.number("PidsLimit"), limit > 0 { options.pidsLimit = limit }
        try addPaths(to: &options)
        for option in try host.texts("SecurityOpt") { try add(securityOption: option, to: &options) }
        let limitsDevice: Bool = options.devices.contains {
            Confinement.device($0)?.access.isSuperset(of: [.read, .write]) == false
        }
        if !options.droppedCapabilities.isEmpty || options.pidsLimit != nil || limitsDevice || hasLiftableLimit {
            options.appliesAlone = true
        }
        try options.check()
        if options != Confinement() { vm.runtimeOptions.confinement = options }
    }

    /// Whether it has another restriction that a process with all capabilities could lift.
    private var hasLiftableLimit: Bool {
        let runtime: RuntimeOptions = vm.runtime ?? RuntimeOptions()
        var mountOptions: [String] = runtime.tmpfs.filter { $0.path != "/dev/shm" }.flatMap(\.options)
        for volume in volumeOptions.values {
            if case .tmpfs(let flags) = volume.kind { mountOptions += flags }
        }
        let limiting: Set<String> = ["ro", "noexec", "nosuid", "nodev", "size", "nr_inodes"]
        if mountOptions.contains(where: { limiting.contains($0.halves("=").name) }) { return true }
        if runtime.readOnlyRoot || runtime.ulimits.contains(where: { $0.hard != ResourceLimit.unlimited }) {
            return true
        }
        return vm.volumes.contains(where: \.readOnly) || runtime.volumeViews.contains(where: \.readOnly)
            || vm.shares.contains(where: { $0.readOnly && !$0.isHostSetting })
    }

    private func capabilities(_ field: String) throws -> [String] {
        try host.texts(field).map { String($0.uppercased().trimmingPrefix("CAP_")) }
    }

    private func devices() throws -> [String] {
        var devices: [(path: String, access: String)] = boundDevices.map { (path: $0, access: "rwm") }
        for device in try host.objects("Devices") {
            let path: String = try device.text("PathOnHost") ?? ""
            let access: String = try device.text("CgroupPermissions") ?? "rwm"
            devices.append((path: path, access: access))
        }
        return devices.map { device in (device.path == "/dev/net" ? "/dev/net/tun" : device.path) + ":" + device.access
        }
    }

    /// A list that is given replaces Docker's, also an empty one.
    private func addPaths(to options: inout Confinement) throws {
        let hasMasked: Bool = host.members["MaskedPaths"] != nil
        let hasReadOnly: Bool = host.members["ReadonlyPaths"] != nil
        guard hasMasked || hasReadOnly else { return }
        let masked: [String] = try host.texts("MaskedPaths")
        let readOnly: [String] = try host.texts("ReadonlyPaths")
        options.replacesPaths = true
        options.maskedPaths = hasMasked ? masked : Confinement.defaultMaskedPaths
        options.readOnlyPaths = hasReadOnly ? readOnly : Confinement.defaultReadOnlyPaths
        if !masked.isEmpty || !readOnly.isEmpty { options.appliesAlone = true }
    }

    private func add(securityOption option: String, to options: inout Confinement) throws {
        // Compose files separate the value with a colon.
        let name: String = String(option.prefix { $0 != "=" && $0 != ":" })
        let value: String = String(option.dropFirst(name.count + 1))
        switch (name, value) {
        case ("no-new-privileges", _):
            let truths: [String: Bool] = [
                "": true, "1": true, "t": true, "true": true, "0": false, "f": false, "false": false,
            ]
            options.noNewPrivileges = try parsed(value.lowercased(), "SecurityOpt") { truths[$0] }
        case ("seccomp", "unconfined"): options.allowsAllSystemCalls = true
        case ("seccomp", "builtin"): options.appliesAlone = true
        case ("systempaths", "unconfined"):
            options.replacesPaths = true
            options.maskedPaths = []
            options.readOnlyPaths = []
        case ("apparmor", "unconfined"), ("label", "disable"), ("disable", ""): break
        case ("seccomp", _):
            throw CoveyError.refusing(
                "a seccomp profile in SecurityOpt", "use seccomp=builtin with --cap-drop, or omit the option")
        case ("apparmor", _), ("label", _):
            throw CoveyError.refusing(
                "SecurityOpt \(option)", "a VM has no AppArmor or SELinux policy; omit the option, and use --cap-drop")
        default: throw CoveyError.refusing("SecurityOpt \(name)", "omit the option")
        }
    }
}
