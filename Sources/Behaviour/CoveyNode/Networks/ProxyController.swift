internal import CoveyModel
internal import CoveyNetwork
internal import CoveySystem

/// What the firewall diverts to the egress proxy.
struct Diversion: Sendable {
    var proxy: ProxyRouting?
    /// ``HostedInterface/proxiedPorts`` of each VM.
    var ports: [MachineID: [UInt16]] = [:]
    /// Why the proxy does not serve these VMs.
    var problem: CoveyError?

    func apply(to state: inout NetworkState) {
        state.proxy = proxy
        for index in state.interfaces.indices {
            state.interfaces[index].proxiedPorts = ports[state.interfaces[index].key.machine]
        }
    }
}

/// Gives the egress proxy the rules and secrets of the VMs that need it.
struct ProxyController: Sendable {
    let proxy: any EgressProxy
    let secrets: NodeSecrets
    let settings: NodeSettings

    /// Errors: a store outage, while a secret is not cached.
    func reconcile(_ state: NetworkState, after last: Diversion) async throws -> Diversion {
        var machines = try await machines(of: state)
        var diversion = Diversion(proxy: last.proxy)
        var trust = ProxyTrust()
        trust.roots = settings.certificates
        trust.httpProxy = settings.proxy.flatMap(ForwardProxy.init(url:))
        for (id, machine) in machines {
            let hasNames = machine.policies.values.contains {
                $0.rules.contains { $0.isByName && $0.transport != .udp }
            }
            // On port 80, a secret's placeholder is only logged.
            if !machine.hosts.isEmpty {
                diversion.ports[id] = Set(machine.hosts.map(\.port) + [80, trust.httpProxy?.port ?? 80]).sorted()
            } else if hasNames {
                diversion.ports[id] = []
            }
        }
        // A VM that no longer needs the proxy may still have connections through it.
        let served = await proxy.machines()
        machines = machines.filter { diversion.ports[$0.key] != nil || served.contains($0.key) }
        var trusting: [MachineID: NodeSecrets.Proxied] = [:]
        for interface in state.interfaces {
            let id = interface.key.machine
            guard let machine = machines[id], machine.needsCA else { continue }
            let authority = try await secrets.authorities.authority(of: interface.hasTenantCA ? interface.tenant : nil)
            machines[id]?.authority = authority
            trusting[id] = authority.map { NodeSecrets.Proxied(certificate: $0.certificate, hosts: Set(machine.hosts)) }
        }
        secrets.setProxied(trusting, of: Set(state.interfaces.map(\.tenant)))
        do { diversion.proxy = try await proxy.apply(machines, trust: trust) } catch {
            diversion.problem = CoveyError.wrapping(error)
        }
        return diversion
    }

    private func machines(of state: NetworkState) async throws -> [MachineID: ProxiedMachine] {
        func keys(_ interface: HostedInterface) -> [SecretCache.Key] {
            interface.secrets.map { SecretCache.Key(tenant: interface.tenant, name: $0) }
        }
        let values = try await secrets.cache.keep(Set(state.interfaces.flatMap(keys)))
        let policies = Dictionary(state.networks.map { ($0.id, $0.spec.egress) }) { $1 }
        var machines: [MachineID: ProxiedMachine] = [:]
        for interface in state.interfaces {
            var machine = machines[interface.key.machine] ?? ProxiedMachine()
            let policy = interface.egress ?? policies[interface.network] ?? .closed
            machine.policies[.v4(interface.address)] = policy
            if let six = interface.address6 { machine.policies[.v6(six)] = policy }
            machine.headers = interface.headers
            let inHeaders = interface.headers.flatMap(\.secrets)
            for key in keys(interface) where values[key]?.hosts.isEmpty == false || inHeaders.contains(key.name) {
                machine.secrets[key.name] = values[key]
            }
            machines[interface.key.machine] = machine
        }
        return machines
    }
}
