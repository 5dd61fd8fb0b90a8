internal import AsyncAlgorithms
package import CoveyModel

// A name moves only to an image that is ready, so new images are untagged at first.
extension ImageClient {
    private static var freshName: String { ImageName.untagged(CoveyClient.requestID()) }

    /// Creates an untagged image from an archive or a file system that `produce` writes.
    package func add(
        choices: ImageChoices = ImageChoices(), labels: [String: String] = [:],
        _ produce: @escaping @Sendable (@escaping ByteSink) async throws -> Void
    ) async throws -> Image {
        let (channel, name) = (ByteChannel(), Self.freshName)
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask {
                try await produce(channel.send)
                channel.base.finish()
            }
            group.addTask {
                let asked = try await register(name, file: "the archive", choices: choices, labels: labels) {
                    try await channel.next().map { .bytes($0) }
                }
                try await finishOrCancel(asked.operation)
            }
        }
        return try await get(name)
    }

    /// Pulls what a reference means now, and moves the name to it. Returns whether the name's content has changed.
    package func update(
        _ reference: ImageReference, name: String? = nil, plainHTTP: Bool = false, credentials: RegistryCredentials?,
        progress: @escaping @Sendable (Operation) async throws -> Void
    ) async throws -> (image: Image, isNew: Bool) {
        let asked = try await pull(
            reference.canonical, name: Self.freshName, plainHTTP: plainHTTP, credentials: credentials)
        try await finishOrCancel(asked.operation, progress)
        let named = try await adopt(get("\(asked.image.metadata.id)"), as: name ?? reference.familiar)
        return (named, named.metadata.id == asked.image.metadata.id)
    }

    /// Moves a name to a new untagged image, or deletes that image if the name has the same content already.
    @discardableResult
    package func adopt(_ image: Image, as name: String) async throws -> Image {
        let named = try await assign(name, to: image)
        if named.metadata.id != image.metadata.id {
            try await client.operations.complete(delete("\(image.metadata.id)"))
        }
        return named
    }

    /// Moves a name to an image, which keeps its other names.
    @discardableResult
    package func assign(_ name: String, to image: Image) async throws -> Image {
        try Names.checkImage(name)
        if let old = try await ifFound({ try await get(name) }), old.status.state == .ready,
            old.contentKey == image.contentKey
        {
            // This notes the time. Another tenant's shared image stays as it is.
            return old.metadata.tenant == tenant ? try await rename(old, to: old.metadata.name) : old
        }
        if ImageName.isUntagged(image.metadata.name) { return try await rename(image, to: name) }
        return try await rename(client.operations.complete(tag("\(image.metadata.id)", as: Self.freshName)), to: name)
    }

    private func finishOrCancel(
        _ operation: Operation?, _ progress: @escaping @Sendable (Operation) async throws -> Void = { _ in }
    ) async throws {
        guard let operation else { return }
        do { try await client.operations.finish(operation, progress) } catch {
            // It fails for an operation that is over. A cancelled task could not send it.
            _ = await Task { try await client.operations.cancel("\(operation.metadata.id)") }.result
            throw error
        }
    }
}
