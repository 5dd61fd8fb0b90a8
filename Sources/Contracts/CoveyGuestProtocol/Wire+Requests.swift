internal import CoveyModel

extension GuestRequest {
    /// The request's bytes: 1 number, 2 kind, then what the kind needs.
    package func encoded(number: UInt64) -> [UInt8] {
        var out = FieldWriter()
        out.put(1, number)
        out.put(2, kind)
        switch self {
        case .configure(let configuration): out.put(3) { configuration.encode(&$0) }
        case .start(let request, let attach):
            out.put(4) { request.encode(&$0) }
            out.put(5, attach)
        case .attach(let id, let attachment):
            out.put(6, id)
            out.put(5, attachment)
        case .execs, .ping, .listeningPorts, .usage: break
        case .acknowledge(let id): out.put(6, id)
        case .signal(let id, let number):
            out.put(6, id)
            out.put(7, signed: Int64(number))
        case .resize(let id, let size):
            out.put(6, id)
            out.put(8, size)
        case .shutdown(let how, let grace):
            out.put(9, UInt64(how.rawValue))
            out.put(10, grace)
        case .setClock(let time): out.put(11, signed: time.milliseconds)
        case .setNetwork(let network, let hostname):
            out.put(12) { network.encode(&$0) }
            out.put(13, hostname)
        case .growDisk(let serial, let bytes):
            out.put(60, serial)
            out.put(61, bytes)
        case .mountDisk(let mount), .releaseDisk(let mount): out.put(62) { mount.encode(&$0) }
        case .stream(let request, let attachment):
            out.put(24) { request.encode(&$0) }
            out.put(5, attachment)
        case .setHealth(let probe): if let probe { out.put(25) { probe.encode(&$0) } }
        case .hold, .flush: break
        case .shareKernel(let member): out.put(90) { member.encode(&$0) }
        case .copyShare(let copy): out.put(90) { copy.encode(&$0) }
        case .setSecrets(let secrets): out.put(90) { secrets.encode(&$0) }
        case .returnMemory(let amount): out.put(90, signed: amount.bytes)
        case .refreshShare(let tag, let paths):
            out.put(91, tag)
            for path in paths { out.put(92, path) }
        case .goOn(let news):
            out.put(11, signed: news.clock.milliseconds)
            out.put(70, news.seed)
            if let copy = news.copy {
                out.put(72, copy.identity)
                out.put(73, copy.hostname)
                if let network = copy.network { out.put(74) { network.encode(&$0) } }
                if copy.run != 0 { out.put(75, signed: copy.run) }
                if copy.isItself { out.put(76, flag: true) }
                if copy.staysFrozen { out.put(78, flag: true) }
                for peer in copy.peers { out.put(69, peer) }
            }
            if news.sharesMemory { out.put(77, flag: true) }
            if news.slowdown > 1 { out.put(79, UInt64(news.slowdown)) }
        }
        return out.bytes
    }

    private var kind: UInt64 {
        switch self {
        case .configure: 1
        case .start: 2
        case .attach: 3
        case .execs: 4
        case .acknowledge: 5
        case .signal: 6
        case .resize: 7
        case .shutdown: 8
        case .setClock: 9
        case .ping: 10
        case .setNetwork: 11
        case .listeningPorts: 12
        case .usage: 13
        case .stream: 24
        case .growDisk: 60
        case .mountDisk: 62
        case .releaseDisk: 63
        case .setHealth: 25
        case .hold: 70
        case .goOn: 71
        case .flush: 83
        case .shareKernel: 90
        case .copyShare: 91
        case .refreshShare: 92
        case .setSecrets: 93
        case .returnMemory: 94
        }
    }

    /// Reads a request; nil for a kind that this program does not know.
    package static func decode(_ bytes: [UInt8]) throws(FrameFault) -> (number: UInt64, request: GuestRequest?) {
        let fields = try FieldReader(bytes)
        guard let number = try fields.number(1) else { throw FrameFault("a request without a number") }
        return (number, try decode(fields))
    }

    private static func decode(_ fields: FieldReader) throws(FrameFault) -> GuestRequest? {
        switch try fields.number(2) {
        case 1:
            guard let inner = try fields.message(3) else { throw FrameFault("an empty configuration") }
            return .configure(try GuestConfiguration(inner))
        case 2:
            guard let inner = try fields.message(4) else { throw FrameFault("an empty start") }
            return .start(try GuestExecRequest(inner), attach: try fields.attachment(5))
        case 3:
            guard let attachment = try fields.attachment(5) else { throw FrameFault("an empty attach") }
            return .attach(id: try fields.required(6), attachment)
        case 4: return .execs
        case 5: return .acknowledge(id: try fields.required(6))
        case 6: return .signal(id: try fields.required(6), try fields.signed32(7) ?? 0)
        case 7: return .resize(id: try fields.required(6), try fields.terminalSize(8))
        case 8:
            return .shutdown(try fields.value(9, GuestShutdown.self), graceMilliseconds: try fields.number(10) ?? 0)
        case 9: return .setClock(Timestamp(milliseconds: try fields.signed(11) ?? 0))
        case 10: return .ping
        case 11:
            guard let inner = try fields.message(12) else { throw FrameFault("an empty network") }
            return .setNetwork(try GuestNetwork(inner), hostname: fields.text(13))
        case 12: return .listeningPorts
        case 13: return .usage
        case 24:
            guard let inner = try fields.message(24), let attachment = try fields.attachment(5) else {
                throw FrameFault("an empty stream")
            }
            return .stream(try GuestStreamRequest(inner), attach: attachment)
        case 60: return .growDisk(serial: try fields.required(60), bytes: try fields.number(61) ?? 0)
        case 62: return .mountDisk(try fields.mount(62))
        case 63: return .releaseDisk(try fields.mount(62))
        case 25:
            guard let inner = try fields.message(25) else { return .setHealth(nil) }
            return .setHealth(try Probe(inner))
        case 83: return .flush
        case 90: return .shareKernel(try GuestMember(fields.requiredMessage(90)))
        case 91: return .copyShare(try GuestShareCopy(fields.requiredMessage(90)))
        case 92: return .refreshShare(tag: try fields.required(91), paths: fields.texts(92))
        case 93: return .setSecrets(try GuestSecrets(fields.requiredMessage(90)))
        case 94: return .returnMemory(ByteCount(try fields.signed(90) ?? 0))
        case 70: return .hold
        case 71:
            var news = GuestGoingOn(
                clock: Timestamp(milliseconds: try fields.signed(11) ?? 0), seed: Array(fields.bytes(70) ?? []),
                copy: try copy(fields))
            news.sharesMemory = try fields.flag(77)
            news.slowdown = UInt8(clamping: max(try fields.number(79) ?? 1, 1))
            return .goOn(news)
        case _: return nil
        }
    }

    private static func copy(_ fields: FieldReader) throws(FrameFault) -> GuestCopy? {
        guard let identity = fields.text(72) else { return nil }
        var copy = GuestCopy(identity: identity, hostname: try fields.required(73))
        if let inner = try fields.message(74) { copy.network = try GuestNetwork(inner) }
        copy.run = try fields.signed(75) ?? 0
        copy.isItself = try fields.flag(76)
        copy.staysFrozen = try fields.flag(78)
        for peer in fields.list(69) { copy.peers.append(try IPAddress(octets: peer)) }
        return copy
    }
}

extension GuestConfiguration {
    fileprivate func encode(_ out: inout FieldWriter) {
        out.put(1, hostname)
        out.put(2, signed: clock?.milliseconds)
        switch purpose {
        case .program(let program):
            out.put(3, UInt64(1))
            out.put(4, program)
        case .imageInit(let path):
            out.put(3, UInt64(2))
            out.put(5, path)
        case .idle: out.put(3, UInt64(3))
        }
        out.put(6, environment)
        out.put(7, image)
        out.put(8, terminalSize)
        out.put(9, UInt64(overflow.rawValue))
        for mount in mounts { out.put(10) { mount.encode(&$0) } }
        if let network { out.put(11) { network.encode(&$0) } }
        for certificate in certificates { out.put(12, certificate) }
        out.put(60, identity)
        if let runtime { out.put(61) { runtime.encode(&$0) } }
        out.put(62, signed: memory?.bytes)
        if hidesOtherProcesses { out.put(63, flag: true) }
        if let limits { out.put(64) { limits.encode(&$0) } }
        out.put(66, flag: startsConfined)
        if !secrets.isEmpty { out.put(65) { secrets.encode(&$0) } }
        switch readiness {
        case nil: break
        case .initSystem: out.put(13, UInt64(1))
        case .probe(let probe):
            out.put(13, UInt64(2))
            out.put(14) { probe.encode(&$0) }
        }
        for file in files {
            out.put(25) { out in
                out.put(1, file.path)
                out.put(2, UInt64(file.mode))
                out.put(3, file.content ?? [])
            }
        }
    }

    fileprivate init(_ fields: FieldReader) throws(FrameFault) {
        let purpose: GuestPurpose
        switch try fields.number(3) {
        case 1:
            guard let program = try fields.program(4) else { throw FrameFault("a VM configuration without a command") }
            purpose = .program(program)
        case 2: purpose = .imageInit(path: try fields.required(5))
        case 3: purpose = .idle
        case let kind: throw FrameFault("a VM with unknown purpose \(kind ?? 0)")
        }
        let clock = try fields.signed(2).map(Timestamp.init(milliseconds:))
        self.init(
            hostname: fields.text(1), clock: clock, purpose: purpose, environment: try fields.pairs(6),
            image: try fields.image(7), terminalSize: try fields.terminalSize(8),
            overflow: try fields.value(9, GuestOverflow.self))
        for mount in try fields.messages(10) { mounts.append(try GuestMount(mount)) }
        if let inner = try fields.message(11) { network = try GuestNetwork(inner) }
        certificates = fields.texts(12)
        identity = fields.text(60)
        if let inner = try fields.message(61) { runtime = try RuntimeOptions(inner) }
        if let bytes = try fields.signed(62) { memory = ByteCount(bytes) }
        hidesOtherProcesses = try fields.flag(63)
        startsConfined = try fields.flag(66)
        if let inner = try fields.message(64) { limits = try GuestMember(inner) }
        if let inner = try fields.message(65) { secrets = try GuestSecrets(inner) }
        switch try fields.number(13) {
        case 1: readiness = .initSystem
        case 2:
            guard let inner = try fields.message(14) else { throw FrameFault("a probe without an action") }
            readiness = .probe(try Probe(inner))
        case _: break
        }
        for file in try fields.messages(25) {
            files.append(
                MachineFile(
                    path: try file.required(1), mode: UInt32(truncatingIfNeeded: try file.number(2) ?? 0o644) & 0o777,
                    content: Array(file.bytes(3) ?? [])))
        }
    }
}

extension GuestExecRequest {
    fileprivate func encode(_ out: inout FieldWriter) {
        out.put(1, id)
        out.put(2, program)
        out.put(3, terminalSize)
        out.put(4, UInt64(overflow.rawValue))
        if let shell { out.put(40) { shell.encode(&$0) } }
        out.put(46, flag: isCommand)
        out.put(47, signed: timeout?.wholeMilliseconds)
        out.put(48, flag: isLogin)
    }

    fileprivate init(_ fields: FieldReader) throws(FrameFault) {
        guard let program = try fields.program(2) else { throw FrameFault("an exec without a command") }
        self.init(
            id: try fields.required(1), program: program, terminalSize: try fields.terminalSize(3),
            overflow: try fields.value(4, GuestOverflow.self))
        if let inner = try fields.message(40) { shell = try GuestShell(inner) }
        isCommand = try fields.flag(46)
        (timeout, isLogin) = (try fields.signed(47).map { .milliseconds($0) }, try fields.flag(48))
    }
}
