internal import CoveyModel
package import CoveyRepositories

extension Images {
    /// The tokens of the registry credentials that unfinished pulls need.
    package func awaitedAccess() async throws -> Set<String> {
        let images = try await list()
        var tokens: Set<String> = []
        for image in images.items {
            switch image.status.state {
            case .pending, .building:
                if case .registry(let pull) = image.spec.source, let access = pull.access { tokens.insert(access) }
            case .ready, .failed, .deleting: continue
            }
        }
        return tokens
    }
}
