extension ImageSpec {
    /// Whether another node than the one that made it can make the same from where it came.
    package var isRepeatable: Bool {
        switch source {
        case .builtIn, .registry, .catalog: true
        case .debian, .upload, .machine: false
        }
    }
}

extension KernelSpec {
    /// Whether another node than the one that made it can make the same from where it came.
    package var isRepeatable: Bool {
        source == "debian"
            || [Self.catalogPrefix, Self.insecurePrefix, Self.imagePrefix].contains { source.hasPrefix($0) }
    }
}

extension CoveyError {
    /// A shared image or kernel cannot be removed yet. The error does not say who uses it.
    package static func usedByOtherTenant(_ kind: String, _ name: String) -> CoveyError {
        CoveyError(
            .conflict, "\(kind) \(name) is used by another tenant",
            remedy: "keep new VMs from using it, and remove it later: covey \(kind) share --off \(name)",
            resource: ResourceReference(kind, name))
    }

    /// Only another node has an image or a kernel, and nobody else can make the same.
    package static func elsewhere(_ kind: String, _ name: String, node: String) -> CoveyError {
        CoveyError(
            .conflict, "\(kind) \(name) exists only on node \(node)",
            remedy: "create the VM through the daemon of node \(node), or create a local \(kind) with another --name",
            resource: ResourceReference(kind, name))
    }
}

extension Image {
    /// Whether a node can get it without a peer: it built it, or can build the same. Nil is any node of a cluster.
    package func isObtainable(on node: NodeID?) -> Bool {
        node == nil || status.node == nil || status.node == node || spec.isRepeatable
    }
}

extension Kernel {
    /// Whether a node can get it without a peer: it built it, or can build the same. Nil is any node of a cluster.
    package func isObtainable(on node: NodeID?) -> Bool {
        node == nil || status.node == nil || status.node == node || spec.isRepeatable
    }
}
