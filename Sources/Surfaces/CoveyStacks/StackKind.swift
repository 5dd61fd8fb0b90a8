package import CoveyModel

/// What a stack may hold, in the order in which it is made.
package enum StackKind: String, CaseIterable, Sendable {
    case networks, volumes, images, machines

    /// One of them, as errors and plans say.
    package var singular: String {
        switch self {
        case .networks: "network"
        case .volumes: "volume"
        case .images: "image"
        case .machines: "machine"
        }
    }

    /// What a file may say of one.
    package var fields: [StackField] {
        switch self {
        case .networks: StackField.ofNetworks
        case .volumes: StackField.ofVolumes
        case .images: StackField.ofImages
        case .machines: StackField.ofMachines
        }
    }

    /// The field of a name.
    package func field(_ name: String) -> StackField? { fields.first { $0.name == name } }
}
