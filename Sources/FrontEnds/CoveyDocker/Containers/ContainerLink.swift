internal import CoveyModel

/// What `--link` gives a container.
struct ContainerLink {
    let target: Container
    let alias: String
    private let attachment: NetworkAttachment
    private let address: IPv4Address

    /// Errors: ``ErrorCode/invalid`` if the target is on none of the networks.
    init(to target: Container, as alias: String, from networks: [String]) throws {
        guard let common = target.machine.spec.networks.first(where: { networks.contains($0.network) }),
            let address = common.address
        else {
            throw CoveyError(
                .invalid, "cannot link to \(target.name), which is on another network", remedy: "join a common network")
        }
        self.target = target
        self.alias = alias
        attachment = common
        self.address = address
    }

    /// A name that DNS has already needs no entry, and then follows a replacement of the other container.
    func add(to vm: inout MachineRequest) throws {
        if attachment.network == "default" {
            vm.environment.merge(variables(for: vm.name ?? "")) { own, _ in own }
        }
        guard !([target.name] + attachment.aliases).contains(alias) else { return }
        vm.runtimeOptions.extraHosts.append(try parsed("\(alias)=\(address)", "Links", ExtraHost.init))
    }

    /// The target's ports and environment. Docker sets them on its default network only.
    private func variables(for name: String) -> [String: String] {
        let prefix = alias.uppercased().replacing("-", with: "_")
        var variables = ["\(prefix)_NAME": "/\(name)/\(alias)"]
        let ports = (target.config["ExposedPorts"] ?? [:]).members.keys.map { $0.halves("/") }
            .map { (Int($0.name) ?? 0, $0.value ?? "tcp") }.sorted(by: <)
        for (number, transport) in ports.reversed() {
            let key = "\(prefix)_PORT_\(number)_\(transport.uppercased())"
            variables[key] = "\(transport)://\(address):\(number)"
            variables["\(key)_ADDR"] = "\(address)"
            variables["\(key)_PORT"] = "\(number)"
            variables["\(key)_PROTO"] = transport
            variables["\(prefix)_PORT"] = variables[key]
        }
        for entry in (target.fullConfig["Env"]?.elements ?? []).compactMap(\.text).map({ $0.halves("=") })
        where !["HOME", "PATH"].contains(entry.name) {
            variables["\(prefix)_ENV_\(entry.name)"] = entry.value
        }
        return variables
    }
}
