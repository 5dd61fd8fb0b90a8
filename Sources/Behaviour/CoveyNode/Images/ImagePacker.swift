internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import Logging

/// Packs the images that rebuilds and pulls leave behind: those without a name or a user.
struct ImagePacker: Sendable {
    let repositories: Repositories
    let images: any ImageLibrary
    let logger: Logger
    private let requests = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))

    func requestPass() { requests.continuation.yield() }

    /// Runs until it is cancelled.
    func run() async {
        for await _ in requests.stream {
            await logFailure {
                for id in try await Self.superseded(among: repositories.images.list().items) {
                    await logFailure { try await images.pack(id) { try await isUnused(id) } }
                }
            }
        }
    }

    /// A new image has no name at first, and is about to be used.
    private static func superseded(among images: [Image]) -> [ImageID] {
        images.filter { $0.status.state == .ready }.map(\.metadata).sorted { $0.id < $1.id }.dropLast()
            .filter { ImageName.isUntagged($0.name) }.map(\.id)
    }

    private func isUnused(_ id: ImageID) async throws -> Bool {
        let uses = try await repositories.imageUses()
        return uses.unreadable == 0 && uses.users[id] == nil
    }

    /// The image stays whole, and the next pass tries again.
    private func logFailure(_ body: () async throws -> Void) async {
        do { try await body() } catch {
            if !Task.isCancelled { logger.warning("cannot pack an image", metadata: ["error": "\(error)"]) }
        }
    }
}
