/// The labels that a restore sets.
package enum RestoredLabel {
    /// On an image or kernel: the digest that it had in the backup.
    package static let digest = "covey.restored-digest"
    /// On an image: the digest of the OCI configuration that it had, by which Docker's clients know it.
    package static let configurationDigest = "covey.restored-id"
    /// On an image that had no OCI configuration: its ``Image/contentKey``, which serves the same purpose.
    package static let contentKey = "covey.restored-key"
    /// On a volume: the name that a restored one has taken over.
    package static let replaced = "covey.replaced"
}
