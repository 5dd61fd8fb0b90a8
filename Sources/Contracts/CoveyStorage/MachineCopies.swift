package import CoveyModel

/// Describes a copy of a VM's files that one node sends to another.
package struct CopyHeader: Hashable, Codable, Sendable {
    /// The VM.
    package var machine: MachineID
    /// Identifies the copy. That of a migration has the request's id.
    package var id: String
    /// The copy that it holds the changes since; nil if it is complete.
    package var base: String?
    /// The digest of the image that the root disk was made from.
    package var imageDigest: String

    /// Creates a header.
    package init(machine: MachineID, id: String, base: String?, imageDigest: String) {
        (self.machine, self.id, self.base, self.imageDigest) = (machine, id, base, imageDigest)
    }
}

/// A piece of a copy.
package enum CopyPart: Hashable, Sendable {
    /// A file begins. The parts up to the next one belong to it.
    case file(name: String, size: Int64)
    case data(offset: Int64, [UInt8])
    case zeros(offset: Int64, count: Int64)
    /// Nothing is missing.
    case end
}

/// The hash of one block of a copy's file. A block of zeros has none.
package struct BlockDigest: Hashable, Sendable {
    /// The size of a block in bytes. Both nodes must agree on it.
    package static let size: Int64 = 256 << 10

    package var file: String
    package var offset: Int64
    package var value: [UInt8]

    package init(file: String, offset: Int64, value: [UInt8]) {
        self.file = file
        self.offset = offset
        self.value = value
    }
}

/// Takes digests, some at a time.
package typealias DigestSink = @Sendable ([BlockDigest]) async throws -> Void

/// Takes the parts of a copy, in order.
package typealias CopySink = @Sendable (CopyPart) async throws -> Void

/// A message of a live migration. All but `relayed`, `consumed` and `alive` come in this order.
package enum LivePart: Hashable, Sendable {
    /// From the source: the VM's files, with its writable disks empty. After `running`, its logs.
    case copy(CopyPart)
    /// From the source: the serial numbers of the writable disks.
    case disks([String])
    /// From the target: its VMM waits.
    case ready
    /// What one VMM says to the other.
    case relayed(channel: Int, [UInt8])
    /// From the target: so many more bytes of the memory's channel have reached its VMM.
    case consumed(Int)
    /// From the source: its VMM has stopped, and has sent everything.
    case sent
    /// From the target: it has the VM.
    case running
    /// The sender is still there.
    case alive
}

/// One end of a live migration's connection.
package struct LiveLink: Sendable {
    /// Several tasks may send at a time.
    package let send: @Sendable (LivePart) async throws -> Void
    /// Nil at the end. One task reads.
    package let next: @Sendable () async throws -> LivePart?

    /// Puts the parts together.
    package init(
        send: @escaping @Sendable (LivePart) async throws -> Void,
        next: @escaping @Sendable () async throws -> LivePart?
    ) {
        (self.send, self.next) = (send, next)
    }
}

/// The other nodes of a cluster, as targets for VMs.
package protocol MachinePeers: Sendable {
    /// The best node to migrate a VM to. Errors: ``ErrorCode/exhausted`` if none can run it.
    func target(for machine: VirtualMachine) async throws -> NodeID

    /// The node that an HA VM should fail over to. Errors: ``ErrorCode/exhausted`` if none can run it.
    ///
    /// - Returns: The node, and why it would have no room if all of this node's HA VMs failed over together.
    func standby(for machine: VirtualMachine) async throws -> (node: NodeID, shortage: CoveyError?)

    /// Calls ``MachineReceiver/prepare(for:restoring:)`` on a node.
    func prepare(_ node: NodeID, for machine: MachineID, restoring run: [UInt8]?) async throws -> Bool

    /// Sends a copy, and returns once it is durable there. `produce` need not send ``CopyPart/end``.
    func send(
        _ header: CopyHeader, to node: NodeID, _ produce: @escaping @Sendable (CopySink) async throws -> Void
    ) async throws

    /// Calls ``MachineReceiver/digests(of:to:)`` on a node. Errors: also ``ErrorCode/unsupported`` for an older version.
    func digests(of header: CopyHeader, on node: NodeID, to sink: @escaping DigestSink) async throws

    /// Calls ``MachineReceiver/takeOver(_:from:over:)`` on a node, and runs `body` with this end of the connection.
    func migrate<T: Sendable>(
        _ header: CopyHeader, to node: NodeID, _ body: @escaping @Sendable (LiveLink) async throws -> T
    ) async throws -> T
}

/// A node, as the target of other nodes' VMs.
package protocol MachineReceiver: Sendable {
    /// Fetches a VM's image and kernel. Returns whether both are here.
    ///
    /// - Parameter run: The record of a run whose memory will be restored here.
    /// - Throws: ``ErrorCode/unsupported`` if this host cannot restore it.
    func prepare(for machine: MachineID, restoring run: [UInt8]?) async throws -> Bool

    /// Stores a copy, wholly or not at all. Errors: ``ErrorCode/conflict`` if its base or its sender is out of date.
    func receive(_ header: CopyHeader, from sender: NodeID, next: () async throws -> CopyPart?) async throws

    /// Hashes the disks of a copy. Errors: ``ErrorCode/notFound`` or ``ErrorCode/conflict`` if that copy is not here.
    func digests(of header: CopyHeader, to sink: @escaping DigestSink) async throws

    /// Receives a running VM, binds it to this node and resumes it. After an error the store says who has the VM.
    func takeOver(_ header: CopyHeader, from sender: NodeID, over link: LiveLink) async throws
}
