internal import CoveyModel
internal import CoveyRepositories

/// A permission that an option of a VM needs.
struct SpecPermission: Sendable {
    let permission: Permission
    /// The option, for error messages.
    let option: String
    /// How to create a VM without it.
    let remedy: String?

    fileprivate init(_ kind: Permission.Kind, for option: String, remedy: String? = nil) {
        (permission, self.option, self.remedy) = (Permission(kind, .use), option, remedy)
    }
}

extension MachineSpec {
    /// What its options that reach the host or a secret need. Controlling the guest is as good as holding these permissions.
    var hostPermissions: [SpecPermission] {
        var needed: [SpecPermission] = []
        if !shares.isEmpty { needed.append(.init(.hostShare, for: "a directory of the host")) }
        if runtime?.dockerSocket != nil { needed.append(.init(.hostShare, for: "the Docker socket")) }
        if runtime?.reachesHost == true { needed.append(.init(.hostNetwork, for: "access to the host")) }
        if let name = secretNames.first { needed.append(.init(.secret, for: "secret \(name)")) }
        let free = Permission.tenantPorts
        if let port = (hostPorts + unclaimedPorts).first(where: { $0.hostPort != 0 && !free.contains($0.hostPort) }) {
            let remedy = "publish a port from \(free.lowerBound) to \(free.upperBound)"
            needed.append(.init(.hostPort, for: "host port \(port.hostPort)", remedy: remedy))
        }
        if let driver = driverChoice, driver != .qemu {
            needed.append(.init(.hostDriver, for: "driver \(driver.rawValue)", remedy: "omit --driver"))
        }
        if nested { needed.append(.init(.hostNested, for: "nested virtualization", remedy: "omit --nested")) }
        return needed
    }

    /// What creating a VM with it needs, beyond `vm:create`.
    var creationPermissions: [SpecPermission] {
        var needed = hostPermissions
        if runtime?.kernelSharing != nil { needed.append(.init(.hostShare, for: "a shared kernel")) }
        if !declaredVolumes.isEmpty { needed.append(.init(.volume, for: "attaching a volume")) }
        if networks.contains(where: { $0.network != Networks.defaultName }) {
            needed.append(.init(.network, for: "joining a network"))
        }
        return needed
    }
}
