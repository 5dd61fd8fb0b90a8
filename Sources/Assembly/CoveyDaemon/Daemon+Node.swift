internal import CoveyArtifacts
internal import CoveyCatalogs
internal import CoveyCloudHypervisor
internal import CoveyCluster
internal import CoveyDoctor
internal import CoveyFirecracker
internal import CoveyGuardClient
internal import CoveyGuestChannel
internal import CoveyGuestProtocol
internal import CoveyHostNetwork
internal import CoveyModel
internal import CoveyNetwork
internal import CoveyNode
internal import CoveyProxy
internal import CoveyQEMU
internal import CoveyRegistry
internal import CoveyRepositories
internal import CoveyRestic
internal import CoveyRootDisks
internal import CoveyServer
internal import CoveyShares
internal import CoveySystem
internal import CoveyText
internal import CoveyVMM
internal import FoundationEssentials
internal import Logging

/// The adapters of this host: the node agent's, and those that the server uses too.
struct NodeAdapters {
    let host: MachineHost
    let disks: [DiskStrategyFacts]
    let layers: RegistryImages
    let registries: RegistryAccess
    let shelf: ArtifactShelf
    let secretKeys: NodeKeyRing
}

extension Daemon {
    func makeAdapters(
        _ identity: Identity, _ host: HostReader, at address: NodeAddress?, repositories: Repositories,
        peers: PeerPool?,
        guardClient: GuardClient, reactor: Reactor, pool: BlockingPool
    ) async throws -> NodeAdapters {
        let paths = settings.paths
        var registries = settings.registries
        registries.architecture = host.architecture
        let layers = RegistryImages(
            blobs: "\(paths.images)/blobs", credentials: paths.credentials, settings: registries)
        try await pool.run { _ = paths.reserve.makeRoom(for: .start) }
        let disks = try await DiskProbe(
            images: paths.images, machines: paths.machines, instance: identity.instance
        ).run(settings.diskStrategy)
        let networking = Networking(settings, identity.instance, reactor: reactor, logger: logger)
        let certificates = try await pool.run { try guestCertificates() }
        let images = ImageStore(root: paths.images, layers: layers, mirror: settings.imageMirror)
        let kernels = KernelStore(root: paths.kernels, agent: paths.guestProgram, mirror: settings.imageMirror)
        let shelf = ArtifactShelf(images: images, kernels: kernels)
        var machineHost = MachineHost(
            node: identity.node, instance: identity.instance, layout: paths.layout, repositories: repositories,
            drivers: makeDrivers(reactor, guardClient), supervisor: guardClient,
            memories: ProcessMemoryKeeper(guardClient, user: identity.instance.memoryKeeperUser, pool: pool),
            images: images, kernels: kernels,
            disks: RootDisks(
                disks.first(where: \.chosen)?.strategy ?? .qcow2, instance: identity.instance,
                hasDeviceMapper: settings.diskStrategy == .auto
                    && disks.contains { $0.strategy == .deviceMapper && $0.available },
                merger: QEMULayerMerger(),
                patches: GrowthPatchCache(Ext4Resizer()) { [logger] error in
                    logger.warning("the guest will grow its root file system", metadata: ["reason": "\(error)"])
                }),
            volumes: VolumeStore(root: paths.volumes), folders: Virtiofsd(supervisor: guardClient),
            guests: UnixGuestConnector(reactor: reactor),
            clock: NodeClock(
                now: Self.now, uptime: Daemon.uptime,
                // The one real clock of the node agent, which sleeps through this value alone.
                sleep: { try await Task.sleep(for: $0) }),
            catalogs: Catalogs(
                settings.catalogs, trusting: settings.catalogCA.map { [$0] } ?? [], scratch: paths.layout.uploads),
            network: networking.host, names: networking.names,
            faults: FaultSwitch.points(logger), pool: pool, logger: logger, settings: nodeSettings(certificates, host),
            bootID: host.bootID, makeHostKey: makeHostKey, memoryLeft: { try MemoryLeft.bytes() },
            preflight: { needs in
                try Examination.beforeStart(
                    .current, folder: needs.folder, files: needs.files, hasInterfaces: needs.hasInterfaces)
            })
        machineHost.settings.defaultMachine = defaultMachine(hasNetwork: await networking.host.facts().available)
        machineHost.backups = Restic(scratch: paths.layout.uploads)
        machineHost.directories = ConfinedDirectories()
        machineHost.ownDirectories = [
            paths.state, paths.images, paths.kernels, paths.volumes, paths.machines, paths.run,
        ]
        machineHost.reserve = paths.reserve
        machineHost.diskLeft = { try [paths.machines, paths.volumes].map(freeSpace).reduce(ByteCount(.max), min) }
        machineHost.settings.address = address
        if address != nil { machineHost.probeNodes = LivenessProbe().answering }
        machineHost.fetcher = peers.map { ArtifactDownloads(into: shelf, from: $0) }
        machineHost.peers = peers.map { PeerMachines($0, repositories: repositories) }
        machineHost.heartbeat = peers == nil ? nil : makeHeartbeat(of: identity.node, repositories, guardClient)
        let secretKeys = NodeKeyRing(directory: "\(paths.state)/secret-keys", peers: peers)
        let proxy = ProxyProcess(
            supervisor: guardClient, directory: paths.run, user: identity.instance.proxyUser, reactor: reactor)
        machineHost.secretKeys = secretKeys
        machineHost.proxy = proxy
        machineHost.connections = networking.connections + [proxy]
        let access = RegistryAccess(folder: paths.credentials, settings: registries)
        return NodeAdapters(
            host: machineHost, disks: disks, layers: layers, registries: access, shelf: shelf, secretKeys: secretKeys)
    }

    private func makeDrivers(_ reactor: Reactor, _ guardClient: GuardClient) -> [any VMMDriver] {
        // They cost a process, and a start has no time for one; where QEMU was missing, it may have come.
        let reader = HostFactsReader(reactor: reactor, supervisor: guardClient, binary: settings.qemu)
        let facts = Remembered {
            await reader.read()
        } isFresh: {
            $0.driverFacts.available || $1 < .seconds(60)
        }
        let driver = QEMUDriver(
            reactor: reactor, supervisor: guardClient, binary: settings.qemu, facts: { await facts.value() })
        // The first is the default.
        return [
            driver,
            Self.firecracker(reactor, guardClient),
            CloudHypervisorDriver(reactor: reactor, supervisor: guardClient, binary: settings.cloudHypervisor),
        ]
    }

    private func makeHeartbeat(of node: NodeID, _ repositories: Repositories, _ client: GuardClient) -> Heartbeat {
        let watchdog = settings.clusterWatchdog.map { (path: $0, seconds: settings.clusterTimeout) }
        return Heartbeat(
            node, fencing: repositories.fencing, timeout: .seconds(settings.clusterTimeout),
            resetDelay: .seconds(watchdog?.seconds ?? 0),
            // The heartbeat's real clock, on the time base of the guard's fence deadline.
            clock: NodeClock(now: Self.now, uptime: bootTime, sleep: { try await Task.sleep(for: $0) }), logger: logger
        ) { [program = settings.paths.guardProgram] change in
            do { try await client.fence(change, watchdog: watchdog) } catch let error as CoveyError
                where error.code == .unsupported
            {
                // An older guard may have the same version number.
                _ = try await client.replace(by: program)
                try await client.fence(change, watchdog: watchdog)
            }
        }
    }

    private static let start = ContinuousClock.now

    private static let uptime: @Sendable () -> Duration = { start.duration(to: .now) }

    private func nodeSettings(_ certificates: [String], _ host: HostReader) -> NodeSettings {
        var node = settings.node
        node.cpus = host.cpus
        if node.concurrentStarts == .max { node.concurrentStarts = 2 * host.cpus }
        node.memory = host.memory
        node.hostKernel = host.release
        node.tuning.addressBits = HostProcessor.current.addressBitsLimit
        node.accelerator = settings.accelerator
        node.certificates = certificates
        return node
    }

    private func defaultMachine(hasNetwork: Bool) -> MachineSpec {
        var spec = MachineSpec(image: "")
        (spec.cpus, spec.memory) = (settings.defaultCPUs, settings.defaultMemory)
        spec.setDriver(settings.driver)
        if hasNetwork { spec.networks = [NetworkAttachment(network: Networks.defaultName)] }
        return spec
    }

    /// What machines trust beside their image's authorities. Errors: the file cannot be read, or holds none.
    private func guestCertificates() throws -> [String] {
        guard let path = settings.guestAuthorities else { return [] }
        let text: String = try TextFile(path).text
        let (begin, end) = ("-----BEGIN CERTIFICATE-----", "-----END CERTIFICATE-----")
        var found: [String] = []
        var isInside = false
        for line in text.split(separator: "\n") {
            if line.hasPrefix(begin) {
                found.append("")
                isInside = true
            }
            guard isInside, !found.isEmpty else { continue }
            found[found.count - 1] += line + "\n"
            if line.hasPrefix(end) { isInside = false }
        }
        guard !found.isEmpty, !isInside else {
            throw CoveyError(
                .invalid, "\(path) contains no PEM certificate", remedy: "set guest.ca to another file")
        }
        return found
    }

    /// Its facts are cached, because reading them starts a process.
    private static func firecracker(_ reactor: Reactor, _ supervisor: any ProcessSupervisor) -> FirecrackerDriver {
        let reader = FirecrackerFactsReader(reactor: reactor, supervisor: supervisor)
        let facts = Remembered {
            await reader.read()
        } isFresh: {
            $0.driverFacts.available || $1 < .seconds(60)
        }
        return FirecrackerDriver(reactor: reactor, supervisor: supervisor, facts: { await facts.value() })
    }
}
