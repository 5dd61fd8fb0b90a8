internal import AsyncHTTPClient
internal import CoveyModel
internal import FoundationEssentials

/// An HTTP or SOCKS5 proxy. Its description and errors leave out the credentials.
struct ProxyServer: Hashable, Sendable, CustomStringConvertible {
    let configuration: HTTPClient.Configuration.Proxy
    /// The environment variable that named it.
    private let variable: String

    var description: String { "\(configuration.host):\(configuration.port)" }

    /// Parses `[SCHEME://][USER:PASSWORD@]HOST[:PORT]`. Errors: ``ErrorCode/invalid``.
    init(_ value: String, variable: String) throws(CoveyError) {
        let invalid = CoveyError(
            .invalid, "the daemon's \(variable) is not a supported proxy URL",
            remedy: "use http://[USER:PASSWORD@]HOST:PORT or socks5://HOST:PORT, with special characters "
                + "percent-encoded, and restart the daemon")
        guard let url = URLComponents(string: value.contains("://") ? value : "http://\(value)"),
            let name = url.host, !name.isEmpty, (1...65_535).contains(url.port ?? 80),
            url.path.count <= 1, url.query == nil, url.fragment == nil
        else { throw invalid }
        let host = name.filter { $0 != "[" && $0 != "]" }
        let scheme = url.scheme?.lowercased()
        if scheme == "http" {
            let login = url.user.map { HTTPClient.Authorization.basic(username: $0, password: url.password ?? "") }
            configuration = .server(host: host, port: url.port ?? 80, authorization: login)
        } else if scheme == "socks5" || scheme == "socks5h", url.user == nil {
            configuration = .socksServer(host: host, port: url.port ?? 1080)
        } else {
            throw invalid
        }
        self.variable = variable
    }

    /// The failure of a request that was sent through this proxy.
    func failure(_ error: any Error, at url: URL) -> any Error {
        if error as? HTTPClientError == .proxyAuthenticationRequired {
            return TransferFailure(
                description: "proxy \(self) requires valid credentials", isTransient: false,
                remedy: "set \(variable)=http://USER:PASSWORD@\(self) for the daemon, and restart it")
        }
        let wrapped = TransferFailure.wrapping(error, at: url)
        guard let failure = wrapped as? TransferFailure, failure.isTransient else { return wrapped }
        let isRefused = error as? HTTPClientError == .invalidProxyResponse
        return TransferFailure(
            description: isRefused
                ? "proxy \(self) did not open a tunnel to \(url.text)" : "\(failure) (through proxy \(self))",
            isTransient: true,
            remedy: "check the daemon's \(variable), or add \(url.host() ?? "the server") to NO_PROXY")
    }
}
