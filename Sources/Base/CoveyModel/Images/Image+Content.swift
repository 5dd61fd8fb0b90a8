extension Image {
    /// The same for all names of one content. With layers it is the digest of the OCI configuration.
    package var contentKey: String {
        if let origin = status.origin { return origin.configurationDigest }
        // One file system can be registered with different commands.
        if case .upload(_, let token, _) = spec.source { return token }
        return status.digest ?? "\(metadata.id)"
    }
}
