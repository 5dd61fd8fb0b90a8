internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import Logging
internal import Synchronization

/// Builds and removes the images and kernels that this node owns, and removes its copies of other nodes' with their
/// records. The record's state drives the work, so the next daemon resumes an interrupted build.
final class ArtifactController: Sendable {
    private struct State {
        var operations: [String: Operation] = [:]
        var builds: [String: Task<Void, Never>] = [:]
    }

    private let node: NodeContext
    private let repositories: Repositories
    private let images: any ImageLibrary
    private let local: LocalArtifacts
    private let builder: ArtifactBuilder
    private let spool: UploadSpool
    private let inventory: NodeInventory
    private let progress: ProgressBoard
    private let packer: ImagePacker
    private let state = Mutex(State())
    private var lost: LostArtifacts { LostArtifacts(node: node, repositories: repositories, local: local) }

    init(
        _ node: NodeContext, repositories: Repositories, images: any ImageLibrary,
        local: LocalArtifacts, builder: ArtifactBuilder, spool: UploadSpool, inventory: NodeInventory,
        progress: ProgressBoard
    ) {
        self.node = node
        self.repositories = repositories
        self.images = images
        self.local = local
        self.builder = builder
        self.spool = spool
        self.inventory = inventory
        self.progress = progress
        packer = ImagePacker(repositories: repositories, images: images, logger: node.logger)
    }

    /// Runs until it is cancelled. `changed` is called whenever an image or kernel has become ready or has failed.
    func run(_ changed: @escaping @Sendable () -> Void) async throws {
        try await inventory.sweepArtifacts()
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask { [packer] in await packer.run() }
            group.addTask { [self] in
                try await ControllerLoop<Image>(node).run(
                    repositories.images.watch(), id: { $0.metadata.id },
                    reconcile: { try await self.reconcile(image: $0, changed) })
            }
            group.addTask { [self] in
                try await ControllerLoop<Kernel>(node).run(
                    repositories.kernels.watch(), id: { $0.metadata.id },
                    reconcile: { try await self.reconcile(kernel: $0, changed) })
            }
        }
    }

    /// An operation on an image or a kernel: new, or taken back.
    func deliver(_ operation: Operation) async {
        let build = state.withLock { state in
            state.operations[operation.spec.targetID] = operation
            return operation.spec.cancelRequested ? state.builds[operation.spec.targetID] : nil
        }
        build?.cancel()
        if !isBuilding(operation.spec.targetID) { await settleLate(operation) }
    }

    /// Settles an operation whose work was done before this daemon, or its watch, had heard of it.
    private func settleLate(_ operation: Operation) async {
        let id = operation.spec.targetID
        do {
            switch try await artifact(operation) {
            // A build began and failed during the read. It settles with its error once the name is free again.
            case nil where isBuilding(id), (.failed, _)? where isBuilding(id): break
            case nil:
                await settle(id, [operation.spec.kind], operation.spec.kind.removes ? .succeeded : .cancelled, nil)
            case (.ready, _)?:
                if !operation.spec.kind.removes { await settle(id, [operation.spec.kind], .succeeded, nil) }
            case (.failed, let error)?:
                if !operation.spec.kind.removes { await settle(id, [operation.spec.kind], .failed, error) }
            // Whoever follows the record does the work, and settles.
            case (.pending, _)?, (.building, _)?, (.deleting, _)?: break
            }
        } catch {
            node.logger.debug("cannot update an operation", metadata: ["error": "\(error)"])
        }
    }

    /// What an operation's target has come to; nil where it is gone.
    private func artifact(_ operation: Operation) async throws -> (state: ArtifactState, error: CoveyError?)? {
        do {
            switch operation.spec.kind {
            case .buildImage, .deleteImage:
                guard let id = ImageID(operation.spec.targetID) else { return nil }
                let status = try await repositories.images.get(id).status
                return (status.state, status.lastError)
            case .importKernel, .deleteKernel:
                guard let id = KernelID(operation.spec.targetID) else { return nil }
                let status = try await repositories.kernels.get(id).status
                return (status.state, status.lastError)
            case .createMachine, .startMachine, .stopMachine, .killMachine, .restartMachine, .deleteMachine,
                .cloneMachine, .createVolume, .resizeVolume, .deleteVolume, .pauseMachine, .resumeMachine,
                .suspendMachine, .forkMachine, .snapshotMachine, .deleteSnapshot, .migrateMachine, .backUpMachine,
                .backUpStack, .forkStack:
                return (.pending, nil)
            }
        } catch let error as CoveyError where error.code == .notFound {
            return nil
        }
    }

    /// Whether one is being made or removed, by its id.
    func isBuilding(_ id: String) -> Bool { state.withLock { $0.builds[id] != nil } }

    private func reconcile(image id: ImageID, _ changed: @escaping @Sendable () -> Void) async throws -> Duration? {
        if let image = try await ifFound({ try await repositories.images.get(id) }) {
            try await consider(image, changed)
            if image.status.state == .ready, ImageName.isUntagged(image.metadata.name) { packer.requestPass() }
            return try await lost.replace(image)
        }
        await drop("\(id)") { try await inventory.remove(id) }
        changed()
        return nil
    }

    private func reconcile(kernel id: KernelID, _ changed: @escaping @Sendable () -> Void) async throws -> Duration? {
        if let kernel = try await ifFound({ try await repositories.kernels.get(id) }) {
            try await consider(kernel, changed)
            return try await lost.replace(kernel)
        }
        await drop("\(id)") { try await inventory.remove(id) }
        changed()
        return nil
    }

    /// Removes what is here of a record that is gone; what cannot be removed is left to the next sweep.
    private func drop(_ id: String, _ remove: () async throws -> Void) async {
        do { try await remove() } catch {
            node.logger.error("cannot remove an image or kernel", metadata: ["id": "\(id)", "error": "\(error)"])
        }
    }

    private func consider(_ image: Image, _ changed: @escaping @Sendable () -> Void) async throws {
        let id = image.metadata.id
        guard try await local.isMine(image) else { return changed() }
        await consider(
            image.status.state, id: "\(id)", changed,
            build: { [self] progress in
                try await repositories.images.updateStatus(id) { $0.state = .building }
                let allowance = try await repositories.tenants.storageAllowance(of: image.metadata.tenant)
                let stored = try await StorageAllowance.$current.withValue(allowance) {
                    // A restored record may predate the end of its build. A second build that failed would delete it.
                    if try await images.imagePaths()[id] != nil, let built = try? await images.image(id) {
                        return built
                    }
                    return try await builder.makeImage(image, progress)
                }
                try await repositories.images.updateStatus(id) { status in
                    status.state = .ready
                    status.digest = stored.digest
                    status.size = stored.size
                    status.allocated = stored.allocated
                    status.configuration = stored.configuration
                    status.origin = stored.origin
                    status.lastError = nil
                }
                try await images.release(image.spec.source)
                try await spool.removeInputs(of: image)
            },
            fail: { [self] error in
                try await repositories.images.updateStatus(id) { status in
                    status.state = .failed
                    status.lastError = error
                }
            },
            remove: { [self] in
                try await images.release(image.spec.source)
                try await spool.removeInputs(of: image)
                try await inventory.remove(id)
                try await repositories.images.remove(id)
            },
            refusal: { [self] in
                // Nothing new can need it since it was marked.
                let uses = try await repositories.imageUses()
                do throws(CoveyError) {
                    try uses.check(image)
                    return nil
                } catch { return error }
            },
            keep: { [self] in try await repositories.images.keep(id) })
    }

    private func consider(_ kernel: Kernel, _ changed: @escaping @Sendable () -> Void) async throws {
        let id = kernel.metadata.id
        guard try await local.isMine(kernel) else { return changed() }
        await consider(
            kernel.status.state, id: "\(id)", changed,
            build: { [self] progress in
                try await repositories.kernels.updateStatus(id) { $0.state = .building }
                let stored = try await builder.importKernel(kernel, progress)
                // One that was given no name of its own is called by its release.
                if kernel.metadata.name == kernel.spec.source {
                    try await repositories.kernels.rename(id, to: stored.release)
                }
                try await repositories.kernels.updateStatus(id) { status in
                    status.state = .ready
                    status.release = stored.release
                    status.digest = stored.digest
                    status.payload = stored.payload
                    status.modules = stored.modules
                    status.drivers = stored.drivers
                    status.boots = stored.boots
                    status.allocated = stored.allocated
                    status.lastError = nil
                }
                try await spool.removeInputs(of: kernel)
            },
            fail: { [self] error in
                try await repositories.kernels.updateStatus(id) { status in
                    status.state = .failed
                    status.lastError = error
                }
            },
            remove: { [self] in
                try await spool.removeInputs(of: kernel)
                try await inventory.remove(id)
                try await repositories.kernels.remove(id)
            })
    }

    /// Does what a record's state asks for, once.
    private func consider(
        _ artifact: ArtifactState, id: String, _ changed: @escaping @Sendable () -> Void,
        build: @escaping @Sendable (@escaping ProgressHandler) async throws -> Void,
        fail: @escaping @Sendable (CoveyError) async throws -> Void,
        remove: @escaping @Sendable () async throws -> Void,
        refusal: @escaping @Sendable () async throws -> CoveyError? = { nil },
        keep: @escaping @Sendable () async throws -> Void = {}
    ) async {
        switch artifact {
        case .ready, .failed: changed()
        case .pending, .building, .deleting:
            let deleting = artifact == .deleting
            let begin = state.withLock { state in
                if deleting { state.builds[id]?.cancel() }
                guard state.builds[id] == nil || deleting else { return false }
                let before = state.builds[id]
                state.builds[id] = Task {
                    await before?.value
                    if deleting {
                        await self.removal(id, remove, refusal, keep)
                    } else {
                        await self.making(id, build, fail, remove)
                    }
                    self.state.withLock { _ = $0.builds.removeValue(forKey: id) }
                    changed()
                }
                return true
            }
            if begin { node.logger.info("artifact", metadata: ["id": "\(id)", "state": "\(artifact.rawValue)"]) }
        }
    }

    private func making(
        _ id: String, _ build: @Sendable (@escaping ProgressHandler) async throws -> Void,
        _ fail: @escaping @Sendable (CoveyError) async throws -> Void,
        _ remove: @escaping @Sendable () async throws -> Void
    ) async {
        let progress = progress
        do {
            try await build { stage, done, total, unit in
                progress.report(id, OperationStage(name: stage, state: .running, done: done, total: total, unit: unit))
            }
            await settle(id, OperationKind.making, .succeeded, nil)
        } catch {
            let cancelled = state.withLock { $0.operations[id]?.spec.cancelRequested } == true
            let problem = CoveyError.wrapping(error)
            node.logger.error("image build or kernel import failed", metadata: ["id": "\(id)", "error": "\(problem)"])
            let cleanUp: @Sendable () async -> Void = { [self] in
                do {
                    // One that was never whole is taken away again; the operation keeps what went wrong.
                    try await fail(problem)
                    try await remove()
                } catch {
                    node.logger.error(
                        "cannot remove an image or kernel", metadata: ["id": "\(id)", "error": "\(error)"])
                }
                await settle(id, OperationKind.making, cancelled ? .cancelled : .failed, cancelled ? nil : problem)
            }
            // The store refuses a cancelled task, so the cleanup after a cancelled operation needs its own.
            if cancelled { await Task { await cleanUp() }.value } else { await cleanUp() }
        }
        progress.clear(id)
    }

    /// - Parameters:
    ///   - refusal: Why it has to stay; nil where it may go.
    ///   - keep: Takes back that it is to go.
    private func removal(
        _ id: String, _ remove: @Sendable () async throws -> Void, _ refusal: @Sendable () async throws -> CoveyError?,
        _ keep: @Sendable () async throws -> Void
    ) async {
        do {
            if let refusal = try await refusal() {
                // First: after a death in between, what is still marked is looked at again.
                await settle(id, OperationKind.removing, .failed, refusal)
                return try await keep()
            }
            try await remove()
            await settle(id, OperationKind.removing, .succeeded, nil)
        } catch {
            await settle(id, OperationKind.removing, .failed, CoveyError.wrapping(error))
        }
    }

    /// Finishes all operations of some kinds on a target, also those that the watch has not delivered yet.
    private func settle(
        _ id: String, _ kinds: Set<OperationKind>, _ final: OperationState, _ error: CoveyError?
    ) async {
        state.withLock {
            if $0.operations[id].map({ kinds.contains($0.spec.kind) }) == true { $0.operations[id] = nil }
        }
        do {
            try await node.overOutages {
                for operation in try await repositories.operations.list().items
                where operation.spec.targetID == id && kinds.contains(operation.spec.kind)
                    && !operation.status.state.isFinal
                {
                    do {
                        try await repositories.operations.updateStatus(operation.metadata.id) {
                            ($0.state, $0.error) = (final, error)
                        }
                    } catch let error as CoveyError where error.code == .conflict || error.code == .notFound {
                        // It has finished already.
                    }
                }
            }
        } catch {
            node.logger.debug("cannot update an operation", metadata: ["error": "\(error)"])
        }
    }
}

extension OperationKind {
    fileprivate static let making: Set<OperationKind> = [.buildImage, .importKernel]
    fileprivate static let removing: Set<OperationKind> = [.deleteImage, .deleteKernel]
    fileprivate var removes: Bool { OperationKind.removing.contains(self) }
}
