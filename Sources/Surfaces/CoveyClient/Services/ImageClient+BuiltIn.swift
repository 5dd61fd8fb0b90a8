package import CoveyModel

extension ImageClient {
    /// A built-in image, and the operation that is building it. The build starts if the image is missing or has failed.
    package func provide(_ builtIn: BuiltInImage) async throws -> Mutation<Image> {
        let name = builtIn.rawValue
        var found = try await ifFound { try await get(name) }
        if let failed = found, failed.status.state == .failed, builtIn.covers(failed.spec.source) {
            _ = try await ifFound { try await client.operations.complete(delete("\(failed.metadata.id)")) }
            found = nil
        }
        if found == nil {
            do { return try await build(builtIn.source, name: name) } catch let error as CoveyError
                where error.code == .conflict
            {
                // Another caller has started the build.
            }
        }
        let image = if let found { found } else { try await get(name) }
        let operations = image.status.state.isAwaited ? try await client.operations.list() : []
        return Mutation(
            subject: image,
            operation: operations.first { $0.spec.kind == .buildImage && $0.spec.targetID == "\(image.metadata.id)" })
    }
}
