/// The labels that a restore sets.
package enum RestoredLabel {
    /// On an image or kernel: the digest that it had in the backup.
    package static let digest = "covey.restored-digest"
    /// On an image: the digest of the OCI configuration that it had, by which Docker's clients know it.
    package static let configurationDigest = "covey.restored-id"
    /// On an image that had no OCI configuration: its ``Image/contentKey``, which serves the same purpose.
    package static let contentKey = "covey.restored-key"
    /// On a network: the name of the VM's copy that it was created for.
    package static let copy: String = "covey.restored-copy"
    /// On a volume: the name that a restored one has taken over.
    package static let replaced = "covey.replaced"
}
