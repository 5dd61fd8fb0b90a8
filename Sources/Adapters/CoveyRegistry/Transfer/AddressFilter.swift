internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import FoundationEssentials
internal import Synchronization

/// How a request reaches its server. Each route has its own HTTP client.
enum HTTPRoute: Hashable, Sendable {
    /// To whatever the client resolves the host to.
    case direct
    /// To one checked address, so that a second DNS response cannot change the target.
    case pinned(host: String, IPAddress)
    case proxy(ProxyServer)
}

/// Chooses the routes that an ``AddressPolicy`` permits, for one session.
final class AddressFilter: Sendable {
    private static let mostAddresses = 16

    private let resolve: @Sendable (String) -> [IPAddress]
    private let local: @Sendable () throws -> [IPAddress]
    private let pool = BlockingPool("covey-resolver")
    /// The addresses that have responded. They are tried first.
    private let working = Mutex<Set<IPAddress>>([])

    /// A filter with blocking lookups of a host's addresses and of our own.
    init(
        resolve: @escaping @Sendable (String) -> [IPAddress] = { HostAddresses.resolve($0) },
        local: @escaping @Sendable () throws -> [IPAddress] = { try HostAddresses.local() }
    ) {
        self.resolve = resolve
        self.local = local
    }

    /// The routes to try, in order; never empty.
    ///
    /// A proxy resolves the name itself. It is used only if the name has no forbidden address here.
    /// Errors: ``ErrorCode/denied``; ``TransferFailure`` if a direct host does not resolve within `limit`.
    func routes(to url: URL, through proxy: ProxyServer?, _ policy: AddressPolicy, limit: Duration) async throws
        -> [HTTPRoute]
    {
        let host = try AddressFilter.host(of: url)
        let addresses: [IPAddress]
        do {
            addresses = try await withDeadline(limit, "resolving \(host)") { [pool, resolve] in
                try await pool.run { @Sendable () throws in resolve(host) }
            }
        } catch let error as CoveyError where error.code == .deadline { addresses = [] }
        let own = try await pool.run { @Sendable [local] () throws in try local() }
        let permitted = addresses.filter { policy.permits($0, local: own) }
        if let proxy, permitted == addresses { return [.proxy(proxy)] }
        guard !addresses.isEmpty else {
            throw TransferFailure(
                description: "\(url.text): the host name could not be resolved", isTransient: true,
                remedy: "check that the registry is up and can be reached from this host")
        }
        guard proxy == nil, !permitted.isEmpty else {
            // Without the address, which would disclose internal DNS records.
            throw CoveyError(
                .denied, "\(host) has a private or local address, which this tenant may not connect to",
                remedy: "ask an administrator to allow it: covey tenant set TENANT --allow CIDR", retryable: false)
        }
        let known = working.withLock { $0 }
        return (permitted.filter { known.contains($0) } + permitted.filter { !known.contains($0) })
            .prefix(Self.mostAddresses).map { .pinned(host: host, $0) }
    }

    /// Records that a route has responded.
    func prefer(_ route: HTTPRoute) {
        if case .pinned(_, let address) = route { working.withLock { _ = $0.insert(address) } }
    }

    /// The host exactly as AsyncHTTPClient parses it, because that is the key of its DNS override.
    private static func host(of url: URL) throws(CoveyError) -> String {
        var host = URL(string: url.absoluteString)?.host ?? ""
        if host.hasPrefix("["), host.hasSuffix("]") { host = String(host.dropFirst().dropLast()) }
        let isName =
            !host.isEmpty && host.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-._".contains($0)) }
        guard isName || IPAddress(host) != nil else {
            throw CoveyError(.invalid, "\(url.text) has an invalid host name", retryable: false)
        }
        return host
    }
}
