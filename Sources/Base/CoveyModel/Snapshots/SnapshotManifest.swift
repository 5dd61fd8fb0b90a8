/// What the file of a snapshot says of it, as JSON.
package struct SnapshotManifest: Hashable, Codable, Sendable {
    /// The newest format of the file that this program knows.
    package static let currentVersion = 2

    /// The file's format: 2 if it has volumes, so that a version that would drop them refuses it.
    package var version: Int
    /// The snapshot, as it was where it was exported.
    package var snapshot: Snapshot
    /// The root disk's size.
    package var disk: ByteCount
    /// The CPUs that it is for.
    package var architecture: Architecture
    /// `sha256:` and the digest of the ext4 file of its machine's image.
    package var imageDigest: String?
    /// What `uname -r` prints in its machine.
    package var kernelRelease: String?
    /// `sha256:` and the digest of the kernel's ELF file.
    package var kernelDigest: String?
    /// The egress policies of its networks where it was exported, in their order. Nil if the file does not say.
    package var networkEgress: [EgressPolicy]?

    /// The manifest of a snapshot that is exported.
    package init(snapshot: Snapshot, disk: ByteCount, image: Image, kernel: Kernel) {
        version = snapshot.status.volumes.isEmpty ? 1 : 2
        self.snapshot = snapshot
        self.disk = disk
        architecture = image.spec.architecture
        imageDigest = image.status.digest
        kernelRelease = kernel.status.release
        kernelDigest = kernel.status.digest
    }
}

extension SnapshotManifest {
    /// The snapshot that it becomes on another node, pending. What machines that begin with it are to be names image, kernel
    /// and volumes by the ids that they had where it was exported.
    ///
    /// - Parameters:
    ///   - name: Nil is the name that it had.
    ///   - machine: Whom it may be put back to.
    package func arrival(
        _ id: SnapshotID, name: String?, tenant: Tenant, of machine: MachineSource, on node: NodeID
    ) -> Snapshot {
        let source = VirtualMachine(
            metadata: Metadata(
                id: machine.machine, name: machine.name, tenant: tenant.description,
                createdAt: snapshot.metadata.createdAt),
            spec: snapshot.spec.content, status: MachineStatus())
        // Nobody vouches for the file: what one machine alone can have, or only who made it may give, is left out once more.
        var content = MachineSpec.fork(of: source, ForkRequest(snapshot: id))
        content.scratch = nil
        var status = snapshot.status
        status.state = .pending
        status.node = node
        status.lastError = nil
        let own = [SnapshotSchedule.label, Snapshot.replicaLabel, Metadata<VirtualMachine>.stackLabel]
        return Snapshot(
            metadata: Metadata(
                id: id, name: name ?? snapshot.metadata.name, tenant: tenant.description,
                labels: snapshot.metadata.labels.filter { !own.contains($0.key) },
                createdAt: snapshot.metadata.createdAt),
            spec: SnapshotSpec(machine: machine, content: content, wantsMemory: snapshot.spec.wantsMemory),
            status: status)
    }
}
