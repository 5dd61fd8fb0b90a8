internal import CoveyModel

extension RuntimeOptions {
    func encode(_ out: inout FieldWriter) {
        out.put(1, user)
        out.put(2, workingDirectory)
        out.put(3, hostname)
        for mount in tmpfs {
            out.put(4) { out in
                out.put(1, mount.path)
                for option in mount.options { out.put(2, option) }
            }
        }
        for limit in ulimits {
            out.put(5) { out in
                out.put(1, limit.name)
                out.put(2, signed: limit.soft)
                out.put(3, signed: limit.hard)
            }
        }
        if let sysctls { out.put(6, sysctls) }
        out.put(7, stopSignal)
        out.put(8, flag: noInit)
        out.put(9, flag: readOnlyRoot)
        out.put(10, dockerSocket)
        for group in groups { out.put(11, group) }
        if let confinement { out.put(13) { confinement.encode(&$0) } }
        guard let resolver else { return }
        out.put(12) { out in
            for server in resolver.servers { out.put(1, server) }
            for domain in resolver.searchDomains { out.put(2, domain) }
            for option in resolver.options { out.put(3, option) }
            out.put(4, flag: resolver.onLoopback)
        }
    }

    init(_ fields: FieldReader) throws(FrameFault) {
        self.init()
        user = fields.text(1)
        workingDirectory = fields.text(2)
        hostname = fields.text(3)
        for mount in try fields.messages(4) {
            tmpfs.append(TmpfsMount(path: try mount.required(1), options: mount.texts(2)))
        }
        for limit in try fields.messages(5) {
            ulimits.append(
                ResourceLimit(
                    name: try limit.required(1), soft: try limit.signed(2) ?? 0, hard: try limit.signed(3) ?? 0))
        }
        if fields.bytes(6) != nil { sysctls = try fields.pairs(6) }
        stopSignal = fields.text(7)
        noInit = try fields.flag(8)
        readOnlyRoot = try fields.flag(9)
        dockerSocket = fields.text(10)
        groups = fields.texts(11)
        if let inner = try fields.message(13) { confinement = try Confinement(inner) }
        guard let inner = try fields.message(12) else { return }
        var options = ResolverOptions()
        for server in inner.list(1) { options.servers.append(try IPAddress(octets: server)) }
        options.searchDomains = inner.texts(2)
        options.options = inner.texts(3)
        options.onLoopback = try inner.flag(4)
        resolver = options
    }
}

extension Confinement {
    fileprivate func encode(_ out: inout FieldWriter) {
        out.put(1, flag: appliesAlone)
        out.put(2, flag: privileged)
        for text in addedCapabilities { out.put(3, text) }
        for text in droppedCapabilities { out.put(4, text) }
        out.put(5, flag: noNewPrivileges)
        out.put(6, flag: allowsAllSystemCalls)
        for text in devices { out.put(7, text) }
        for text in deviceRules { out.put(8, text) }
        out.put(9, flag: replacesPaths)
        for text in maskedPaths { out.put(10, text) }
        for text in readOnlyPaths { out.put(11, text) }
        out.put(12, signed: pidsLimit)
    }

    fileprivate init(_ fields: FieldReader) throws(FrameFault) {
        self.init()
        appliesAlone = try fields.flag(1)
        privileged = try fields.flag(2)
        addedCapabilities = fields.texts(3)
        droppedCapabilities = fields.texts(4)
        noNewPrivileges = try fields.flag(5)
        allowsAllSystemCalls = try fields.flag(6)
        devices = fields.texts(7)
        deviceRules = fields.texts(8)
        replacesPaths = try fields.flag(9)
        maskedPaths = fields.texts(10)
        readOnlyPaths = fields.texts(11)
        pidsLimit = try fields.signed(12)
    }
}
