internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyNetwork
internal import CoveyRepositories
internal import CoveySystem
internal import Logging
internal import Synchronization

/// Follows the vault, and gives guests their part of their VMs' secrets.
final class NodeSecrets: Sendable {
    /// All that a guest's part depends on.
    struct Inputs: Equatable, Sendable {
        let uses: [SecretUse]
        let proxiedHosts: Set<HostPattern>?
        let version: Int

        var isEmpty: Bool { uses.isEmpty && proxiedHosts == nil }
    }

    private struct State {
        var version = 0
        var proxiedHosts: [MachineID: Set<HostPattern>] = [:]
    }

    let cache: SecretCache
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
    }

    /// Sets the VMs that have to trust the proxy's CA, each with the hosts that get its secrets.
    func setProxied(_ hosts: [MachineID: Set<HostPattern>]) {
        let old = state.withLock { exchange(&$0.proxiedHosts, with: hosts) }
        for (id, own) in hosts where old[id] != own { changes.continuation.yield(id) }
    }

    func inputs(of machine: VirtualMachine) -> Inputs {
        let id = machine.spec.kernelSharing?.network ?? machine.metadata.id
        return state.withLock {
            Inputs(uses: machine.spec.secrets, proxiedHosts: $0.proxiedHosts[id], version: $0.version)
        }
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
    func guestPart(of machine: VirtualMachine, _ abilities: GuestAbilities) async throws -> GuestSecrets {
        let inputs = inputs(of: machine)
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
        guard let hosts = inputs.proxiedHosts, let authority = try await cache.authority() else { return part }
        part.certificates = node.settings.certificates + [authority.certificate]
        // Through the guests' HTTP proxy, these hosts would get no secret.
        for (name, value) in node.settings.proxyEnvironment where name.lowercased() == "no_proxy" {
            let names = hosts.map { String($0.name.drop { $0 == "*" }) }.sorted()
            part.variables[name] = ([machine.spec.environment[name] ?? value] + names).joined(separator: ",")
        }
        return part
    }

    /// Updates a guest that is configured already.
    func send(to session: any GuestSession, of machine: VirtualMachine) async throws {
        try await turns.run(machine.metadata.id) {
            let part = try await guestPart(of: machine, session.hello.abilities)
            if session.hello.abilities.contains(.secrets) {
                try await session.perform(.setSecrets(part), within: .seconds(20))
            }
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
                    try await cache.refresh()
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
