internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import HTTPTypes

/// An endpoint of the API.
struct Route: Sendable {
    private static let all = Array(
        [
            SystemRoutes.all, ContainerRoutes.all, LifecycleRoutes.all, OutputRoutes.all, ExecRoutes.all,
            ArchiveRoutes.all, UsageRoutes.all,
            EventRoutes.all, ImageRoutes.all, TransferRoutes.all, BuildRoutes.all, NetworkRoutes.all, VolumeRoutes.all,
        ].joined())

    private let methods: [Substring]
    private let pattern: [String]
    let handle: @Sendable (Call) async throws -> Void

    /// - Parameters:
    ///   - line: Such as `GET|HEAD /images/*/json`. The star is a name, which may have slashes.
    ///   - streams: Whether it is cancelled when the client leaves. Other requests finish, so none is left half done.
    init(_ line: String, streams: Bool = false, _ handle: @escaping @Sendable (Call) async throws -> Void) {
        methods = line.prefix { $0 != " " }.split(separator: "|")
        pattern = line.split(separator: "/").dropFirst().map(String.init)
        self.handle = { call in
            if streams {
                try await call.exchange.whileConnected { try await handle(call) }
            } else {
                try await handle(call)
            }
        }
    }

    /// The route of a request, and the name in its path.
    static func find(_ method: String, _ segments: [String]) throws -> (Route, String) {
        var path = segments[...]
        if let first = path.first, first.hasPrefix("v1."), Int(first.dropFirst(3)) != nil { path.removeFirst() }
        if path.last == "" { path.removeLast() }
        for route in all where route.methods.contains(method[...]) {
            if let name = route.name(in: path) { return (route, name) }
        }
        if ["swarm", "services", "nodes", "tasks", "secrets", "configs"].contains(path.first) {
            throw Problem(
                .serviceUnavailable, "Covey does not support Swarm",
                remedy: "use Compose, or covey cluster for several hosts")
        }
        throw Problem(
            .notImplemented, "Covey does not serve \(method) /\(path.joined(separator: "/"))",
            remedy: "docs/DOCKER.md lists the alternatives")
    }

    private func name(in path: ArraySlice<String>) -> String? {
        guard let star = pattern.firstIndex(of: "*") else { return path.elementsEqual(pattern) ? "" : nil }
        let tail = pattern[(star + 1)...]
        guard path.count >= pattern.count, path.starts(with: pattern[..<star]), path.suffix(tail.count) == tail else {
            return nil
        }
        return path.dropFirst(star).dropLast(tail.count).joined(separator: "/")
    }
}
