import CoveyTesting

@testable import CoveyHostNetwork

extension NetworkNamespace {
    /// A new namespace that has none of the host's settings.
    static func withDefaults() async throws -> NetworkNamespace {
        let namespace = try await NetworkNamespace.make()
        try await namespace.run { try PrivateNetwork.resetSettings() }
        return namespace
    }
}
