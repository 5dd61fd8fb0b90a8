package import CoveyModel

/// What a stack may hold, in the order in which it is made.
package enum StackKind: String, CaseIterable, Sendable {
    case networks, volumes, images, machines, services
    /// The stack itself, whose keys are at the top level of its file.
    case stack

    /// The kinds that have a section in a file.
    package static let allCases: [StackKind] = [.networks, .volumes, .images, .machines, .services]

    /// One of them, as errors and plans say.
    package var singular: String {
        switch self {
        case .networks: "network"
        case .volumes: "volume"
        case .images: "image"
        case .machines: "machine"
        case .services: "service"
        case .stack: "stack"
        }
    }

    /// What a file may say of one.
    package var fields: [StackField] {
        switch self {
        case .networks: StackField.ofNetworks
        case .volumes: StackField.ofVolumes
        case .images: StackField.ofImages
        case .machines: StackField.ofMachines
        case .services: StackField.ofServices
        case .stack: StackField.ofStacks
        }
    }

    /// Whether it runs VMs, and can wait for others that do.
    var isWorkload: Bool { self == .machines || self == .services }

    /// The field of a name.
    package func field(_ name: String) -> StackField? { fields.first { $0.name == name } }
}
