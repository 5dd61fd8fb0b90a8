internal import CoveyModel

/// The constraints of a VM that do not depend on other VMs.
struct NodeFilter: Hashable {
    private let requirements: Demand.Requirements
    private let labels: [String: String]
    private let tolerations: [String]
    private let isBound: Bool

    init(_ demand: Demand) {
        requirements = demand.requirements
        labels = demand.reservation.placement?.nodeLabels ?? [:]
        tolerations = demand.reservation.placement?.tolerations ?? []
        isBound = demand.boundTo != nil
    }

    /// Why a node is ruled out; nil if it is not.
    func refusal(of member: ClusterView.Member) -> String? {
        guard member.isPresent else { return "it sends no heartbeats" }
        // Cordons, taints and labels decide where a disk goes, and never strand a VM that has one.
        if isBound { return nil }
        let node = member.node
        if node.spec.cordoned { return "it is cordoned" }
        if let trouble = node.status.conditions.first(where: { $0.type == .schedulable && $0.state == .no }) {
            return trouble.message
        }
        if let taint = node.spec.taints.first(where: { !tolerations.contains($0) }) {
            return "it has the taint \(taint)"
        }
        if let label = labels.filter({ node.metadata.labels[$0.key] != $0.value }).min(by: { $0.key < $1.key }) {
            return "it lacks the label \(label.key)=\(label.value)"
        }
        if let wanted = requirements.architecture, wanted != node.status.architecture {
            return "it is \(node.status.architecture.rawValue), and the image is \(wanted.rawValue)"
        }
        if requirements.cpus > node.status.cpus { return "the host has only \(node.status.cpus) CPUs" }
        if requirements.memory > node.status.memory {
            return "the host has only \(node.status.memory.rounded) of memory"
        }
        if requirements.needsNetwork, node.status.hasNetworks == false { return "networking is unavailable on it" }
        let drivers = node.status.drivers
        if requirements.acceptsFirecracker, drivers.contains(where: { $0.driver == .firecracker && $0.available }) {
            return nil
        }
        guard let name = requirements.driver ?? drivers.first?.driver else { return nil }
        guard let driver = drivers.first(where: { $0.driver == name && $0.available }) else {
            return "the \(name.rawValue) driver is unavailable on it"
        }
        guard requirements.accel == .auto || driver.accelerators.contains(requirements.accel) else {
            return "the accelerator \(requirements.accel.rawValue) is unavailable on it"
        }
        return nil
    }
}
