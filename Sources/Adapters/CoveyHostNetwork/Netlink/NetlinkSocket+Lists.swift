internal import CoveySystem

extension NetlinkSocket {
    /// All links.
    mutating func links() throws(SystemError) -> [HostLink] { try dump(.allLinks(), "links") { HostLink($0) } }

    /// Errors: `ENODEV` if no link has the name.
    mutating func link(named name: String) throws(SystemError) -> HostLink? {
        try dump(.link(named: name), name) { HostLink($0) }.first
    }

    /// All addresses.
    mutating func addresses() throws(SystemError) -> [HostAddress] {
        try dump(.allAddresses(), "addresses") { HostAddress($0) }
    }

    /// All routes to hosts.
    mutating func routes() throws(SystemError) -> [HostRoute] { try dump(.allRoutes(), "routes") { HostRoute($0) } }
}
