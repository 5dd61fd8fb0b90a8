internal import CoveyModel
internal import CoveyNetwork
internal import CoveySystem

extension HostCarrier {
    /// What the host can do.
    func facts() throws -> NetworkHostFacts {
        var problems: [String] = []
        var links: [HostLink] = []
        var routes: [HostRoute] = []
        do {
            var host = try HostLinks(names)
            links = try host.links()
            routes = try host.routes()
        } catch { problems.append("\(CoveyError.wrapping(error))") }
        if !fileExists("/dev/net/tun") { problems.append("this host does not support tap devices: run modprobe tun") }
        if HostProgram.nft.path == nil {
            problems.append("nft is not installed: run apt-get install \(HostProgram.nft.package)")
        }
        let available = problems.isEmpty
        if available { problems += try hostFirewall.nativeProblems() }
        problems += remarks
        let own = Set(links.filter { names.isOurs($0) }.map(\.index))
        var facts: NetworkHostFacts = NetworkHostFacts(
            available: available, problems: problems, hasIPv6: HostSetting.hasIPv6,
            routed: HostCarrier.routed(routes.filter(\.isOwnSubnet), without: own))
        facts.pool.remoteRoutes = HostCarrier.routed(routes.filter { !$0.isOwnSubnet }, without: own)
        return facts
    }

    /// Blocks that lead elsewhere than to every place, to this host itself or to our own bridges.
    static func routed(_ routes: [HostRoute], without own: Set<Int32>) -> [AddressBlock] {
        var seen: Set<AddressBlock> = []
        return routes.filter { route in
            route.block.length > 0 && route.table != HostRoute.localTable
                && !route.block.isLinkLocalOrMulticast && !(route.link.map { own.contains($0) } ?? false)
        }.map(\.block).filter { seen.insert($0).inserted }
    }
}

extension AddressBlock {
    /// Whether it is of addresses that every link has.
    var isLinkLocalOrMulticast: Bool {
        switch address {
        case .v4(let four): four.bits >> 16 == 0xA9FE || four.bits >> 28 == 0xE
        case .v6(let six): six.high >> 54 == 0x3FA || six.high >> 56 == 0xFF
        }
    }
}
