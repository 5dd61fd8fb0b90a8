internal import CoveySystem

extension NetlinkSocket {
    /// All links.
    mutating func links() throws(SystemError) -> [HostLink] { try dump(.allLinks(), "links") { HostLink($0) } }

    /// All addresses.
    mutating func addresses() throws(SystemError) -> [HostAddress] {
        try dump(.allAddresses(), "addresses") { HostAddress($0) }
    }

    /// All routes to hosts.
    mutating func routes() throws(SystemError) -> [HostRoute] { try dump(.allRoutes(), "routes") { HostRoute($0) } }
}
