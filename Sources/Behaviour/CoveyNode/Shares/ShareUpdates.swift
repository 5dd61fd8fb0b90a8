internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyVMM

/// Passes the host's changes to one mount on to a guest: as file events, or as the new content of a copy.
struct ShareUpdates: Sendable {
    /// Even the longest paths then fit into one message.
    private static let batch = 200
    private static let limit = Duration.seconds(60)

    let mount: ShareLayout.Mount
    let server: any FolderServer
    let clock: NodeClock

    /// Errors: ``ErrorCode/conflict`` if the file cannot be copied any more.
    func sendCopy(to session: any GuestSession) async throws {
        guard let request = try await copy() else { throw CoveyError.notFound("file", mount.folder.hostPath) }
        try await session.perform(request, within: Self.limit)
    }

    /// Runs until it is cancelled. Errors: why later changes will not reach the guest.
    ///
    /// - Parameter own: The servers of the run's mounts, whose changes its kernel knows.
    func run(for run: ActiveRun, except own: Set<String>) async throws {
        guard mount.kind != .null else { return }
        try await server.watch(mount.folder, except: own) { paths in
            if mount.kind == .copy {
                if let request = try await copy() { try await send(request, to: run) }
                return
            }
            for start in stride(from: 0, to: paths.count, by: Self.batch) {
                let part = paths[start...].prefix(Self.batch).map { mount.hostSubpath + $0 }
                try await send(.refreshShare(tag: mount.tag, paths: part), to: run)
            }
        }
    }

    /// Nil while the file is missing, as during a save.
    private func copy() async throws -> GuestRequest? {
        guard let source = await server.inspect(mount.folder, reading: GuestShareCopy.limit) else { return nil }
        guard let file = source.content else {
            throw CoveyError(
                .conflict, "\(mount.folder.hostPath) has become too large or unreadable for the VM's copy of it",
                remedy: "restart the VM")
        }
        return .copyShare(
            GuestShareCopy(tag: mount.tag, content: file.bytes, mode: file.mode, user: file.user, group: file.group))
    }

    /// Changes collect while the guest is paused or unreachable.
    private func send(_ request: GuestRequest, to run: ActiveRun) async throws {
        while true {
            if let session = run.servingSession, !run.state.isPaused, !run.state.isSaving {
                do { return try await session.perform(request, within: Self.limit) } catch let error as CoveyError
                    where error.code != .cancelled && error.code != .unsupported
                {}
            }
            try await clock.sleep(.seconds(1))
        }
    }
}
