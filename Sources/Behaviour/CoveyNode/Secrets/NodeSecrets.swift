internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyNetwork
internal import CoveyRepositories
internal import CoveySystem
internal import Logging
internal import Synchronization

/// Follows the vault, and gives guests their part of their VMs' secrets.
final class NodeSecrets: Sendable {
    /// A VM whose TLS the proxy may end.
    struct Proxied: Equatable, Sendable {
        let certificate: String
        /// Those that get its secrets.
        let hosts: Set<HostPattern>
    }

    /// All that a guest's part depends on.
    struct Inputs: Equatable, Sendable {
        let uses: [SecretUse]
        let proxied: Proxied?
        /// Whether it trusts its tenant's CA before it needs to.
        let trustsEarly: Bool
        let version: Int

        var isEmpty: Bool { uses.isEmpty && proxied == nil && !trustsEarly }
    }

    private struct State {
        /// Counts the changes of the vault.
        var version = 0
        /// The last of them that replaced a CA.
        var caVersion = 0
        var proxied: [MachineID: Proxied] = [:]
        var proxiedTenants: Set<String> = []
    }

    /// Where Debian, Fedora and SUSE have their CAs.
    private static let hostBundles = [
        "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem",
    ]

    let cache: SecretCache
    let authorities: ProxyAuthorities
    /// The VMs whose ``Inputs`` have changed without their records. Nil stands for all.
    let changes = AsyncStream.makeStream(of: MachineID?.self)
    private let vault: SecretVault
    private let node: NodeContext
    private let turns = Turns<MachineID>()
    private let state = Mutex(State())

    init(_ node: NodeContext, vault: SecretVault) {
        self.node = node
        self.vault = vault
        cache = SecretCache(vault, logger: node.logger)
        authorities = ProxyAuthorities(vault, logger: node.logger)
    }

    func setProxied(_ machines: [MachineID: Proxied], of tenants: Set<String>) {
        let old = state.withLock {
            $0.proxiedTenants = tenants
            return exchange(&$0.proxied, with: machines)
        }
        for (id, own) in machines where old[id] != own { changes.continuation.yield(id) }
    }

    func inputs(of machine: VirtualMachine, _ abilities: GuestAbilities) -> Inputs {
        let id = machine.spec.kernelSharing?.network ?? machine.metadata.id
        let trustsEarly = node.settings.installsCAAtBoot && abilities.contains(.trust) && machine.mayGetSecretsLater
        return state.withLock {
            Inputs(
                uses: machine.spec.secrets, proxied: $0.proxied[id], trustsEarly: trustsEarly,
                version: machine.spec.secrets.isEmpty ? $0.caVersion : $0.version)
        }
    }

    /// Reads the values and the CAs again.
    func refresh() async throws {
        try await cache.refresh()
        let isReplaced = try await authorities.refresh(keeping: state.withLock { $0.proxiedTenants })
        if isReplaced { state.withLock { $0.caVersion += 1 } }
    }

    /// Errors: ``ErrorCode/notFound``, ``ErrorCode/corrupt``.
    func checkReadable(_ machine: VirtualMachine) async throws {
        for use in machine.spec.secrets {
            guard try await ifFound({ try await vault.open(use.secret, in: machine.metadata.tenant) }) == nil else {
                continue
            }
            throw CoveyError.notFound(
                "secret", use.secret,
                remedy: "create it, or run covey vm set \(machine.metadata.name) --no-secret \(use.target)")
        }
    }

    /// What a guest gets now. A secret that is lost is left out.
    func guestPart(of machine: VirtualMachine, _ abilities: GuestAbilities, hasPublicRoots: Bool = false) async throws
        -> GuestSecrets
    {
        let inputs = inputs(of: machine, abilities)
        var part = GuestSecrets()
        guard abilities.contains(.secrets) else {
            if inputs.uses.isEmpty { return part }
            throw CoveyError.agentTooOld(to: "take secrets", remedy: "restart the VM, or take its snapshot again")
        }
        for use in inputs.uses {
            do {
                let secret = try await vault.open(use.secret, in: machine.metadata.tenant)
                let text = secret.hosts.isEmpty ? secret.value.text : Secret.placeholder(for: use.secret)
                if use.isFile { part.files[use.target] = text } else { part.variables[use.target] = text }
            } catch let error as CoveyError where error.isLostSecret { continue }
        }
        var certificate = inputs.proxied?.certificate
        if certificate == nil, inputs.trustsEarly { certificate = try await earlyCertificate(of: machine) }
        if let certificate { part.certificates = node.settings.certificates + [certificate] }
        if !hasPublicRoots, abilities.contains(.trust), inputs.proxied != nil || !node.settings.certificates.isEmpty {
            part.publicRoots = try await node.pool.run {
                Self.hostBundles.lazy.compactMap { try? readFile($0, limit: 512 << 10) }.first ?? []
            }
        }
        // Connections to a VM do not pass the egress proxy, so through one these hosts would get no secret.
        guard node.settings.proxy.flatMap(ForwardProxy.init(url:))?.host.hasSuffix(".vm") == true,
            let hosts = inputs.proxied?.hosts
        else { return part }
        for (name, value) in node.settings.proxyEnvironment where name.lowercased() == "no_proxy" {
            let names = hosts.map { String($0.name.drop { $0 == "*" }) }.sorted()
            part.variables[name] = ([machine.spec.environment[name] ?? value] + names).joined(separator: ",")
        }
        return part
    }

    /// Updates a guest that is configured already.
    ///
    /// - Parameter isFirst: Whether nothing has been sent in this session, so that its hello says what the guest has.
    func send(to session: any GuestSession, of machine: VirtualMachine, isFirst: Bool = false) async throws {
        try await turns.run(machine.metadata.id) {
            let hello = session.hello
            let part = try await guestPart(of: machine, hello.abilities, hasPublicRoots: hello.hasPublicRoots)
            let isCurrent =
                isFirst && !hello.hasSecrets && !part.hasValues && part.publicRoots.isEmpty
                && (part.certificates.isEmpty || part.certificateChecksum == hello.certificateChecksum)
            if hello.abilities.contains(.secrets), !isCurrent {
                try await session.perform(.setSecrets(part), within: .seconds(20))
            }
        }
    }

    /// Nil if it cannot be had, which must not stop a VM that does not need it yet.
    private func earlyCertificate(of machine: VirtualMachine) async throws -> String? {
        do {
            return try await withWorkDeadline(.seconds(10), "reading the egress proxy's CA") { [authorities] in
                try await authorities.certificate(of: machine.metadata.tenant)
            }
        } catch {
            try Task.checkCancellation()
            node.logger.warning(
                "a VM runs without the egress proxy's CA",
                metadata: ["vm": "\(machine.metadata.id)", "error": "\(error)"])
            return nil
        }
    }

    /// Calls `apply` after each change of the vault, until it is cancelled.
    func run(apply: () async throws -> Void) async throws {
        var seen: [Int] = []
        while true {
            do {
                let survey = try await vault.survey()
                // Each node fetches every key at once, so that the loss of other nodes loses none.
                var held = 0
                for key in survey.keys where (try? await vault.keys.key(key)) != nil { held += 1 }
                if seen != [survey.digest, held] {
                    try await refresh()
                    state.withLock { $0.version += 1 }
                    if !survey.keys.isEmpty { changes.continuation.yield(nil) }
                    try await apply()
                    seen = [survey.digest, held]
                }
                try await vault.waitForChange(
                    after: survey.revision, limit: .seconds(held < survey.keys.count ? 10 : 300))
            } catch {
                try Task.checkCancellation()
                node.logger.debug("cannot follow the secrets", metadata: ["error": "\(error)"])
                try await node.clock.sleep(.seconds(1))
            }
        }
    }
}

extension VirtualMachine {
    /// A container has to look like Docker's, and a task or a service's replica starts with all its secrets.
    fileprivate var mayGetSecretsLater: Bool {
        spec.hasTenantCA && !spec.networks.isEmpty && metadata.labels[Self.containerLabel] == nil && spec.task == nil
            && spec.service == nil
    }
}
