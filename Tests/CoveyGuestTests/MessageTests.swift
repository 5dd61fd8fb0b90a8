import CoveyGuestProtocol
import CoveyModel
import CoveyTesting
import Testing

@Suite(.timeLimit(.minutes(Fuzzer.minutes))) struct MessageTests {
    static let program = Program(
        arguments: ["sh", "-c", "é"], environment: ["B": "2", "A": ""], workingDirectory: "/w", user: "u:g",
        terminal: true, standardInput: true)

    static let requests: [GuestRequest] = [
        .configure(
            GuestConfiguration(
                hostname: "web", clock: Timestamp(milliseconds: 1_700_000_000_123), purpose: .program(program),
                environment: ["X": "y"],
                image: ImageConfiguration(
                    entrypoint: ["e"], command: ["c", "d"], environment: ["P": "q"], workingDirectory: "/", user: "0",
                    initPath: "/sbin/init"), terminalSize: GuestTerminalSize(rows: 1, columns: 65535), overflow: .block)
        ),
        .configure(GuestConfiguration(purpose: .imageInit(path: "/sbin/init"))),
        .configure(GuestConfiguration(clock: Timestamp(milliseconds: -1), purpose: .idle)),
        .start(GuestExecRequest(id: "a", program: program), attach: nil),
        .start(
            GuestExecRequest(id: "b", program: Program(arguments: []), overflow: .dropOldest),
            attach: GuestAttachment(channel: 1, window: 65536)),
        .attach(
            id: "c", GuestAttachment(channel: 2, window: 1, from: [.standardOutput: 0, .standardError: .max])),
        .execs, .acknowledge(id: "d"), .signal(id: "e", 9), .resize(id: "f", GuestTerminalSize()),
        .shutdown(.reboot, graceMilliseconds: 10_000), .setClock(Timestamp(milliseconds: 0)), .ping,
        .configure(
            GuestConfiguration(purpose: .idle, network: network, certificates: ["-----BEGIN CERTIFICATE-----\n", ""])),
        .setNetwork(network, hostname: "copy"), .setNetwork(GuestNetwork(), hostname: nil), .listeningPorts, .usage,
        .growDisk(serial: "covey-root", bytes: 1 << 40),
        .mountDisk(GuestMount(serial: "covey-vol-0123456789", path: "/data", content: .ext4, readOnly: true)),
        .releaseDisk(GuestMount(serial: "covey-vol-0123456789", path: "/dev/x", content: .raw, readOnly: false)),
        .configure(GuestConfiguration(purpose: .idle, identity: "0123456789abcdef0123456789abcdef")),
        .hold, .goOn(GuestGoingOn(clock: Timestamp(milliseconds: 7), seed: [1, 2, 3])),
        .goOn(
            GuestGoingOn(
                clock: Timestamp(milliseconds: 7), seed: [1, 2, 3],
                copy: GuestCopy(identity: "0123456789abcdef0123456789abcdef", hostname: "copy", network: network))),
        .goOn(
            GuestGoingOn(clock: Timestamp(milliseconds: 7), seed: [], copy: GuestCopy(identity: "", hostname: "h"))),
        .goOn(GuestGoingOn(clock: Timestamp(milliseconds: 7), seed: [], copy: MessageTests.itself)),
        .goOn(MessageTests.sharing), .flush, .returnMemory(.gibibytes(4)),
    ]

    private static var sharing: GuestGoingOn {
        var news = GuestGoingOn(clock: Timestamp(milliseconds: 7), seed: [1])
        news.sharesMemory = true
        news.slowdown = 7
        return news
    }

    private static var itself: GuestCopy {
        var copy = GuestCopy(identity: "", hostname: "h")
        (copy.run, copy.isItself, copy.staysFrozen) = (3, true, true)
        return copy
    }

    static let network = GuestNetwork(
        interfaces: [
            GuestInterface(
                mac: MACAddress(bits: 0x0200_5E10_0001),
                addresses: [
                    GuestAddress(.v4(IPv4Address(bits: 0x0A01_0203)), prefix: 24),
                    GuestAddress(.v6(IPv6Address(high: 0xFD00_0001_0000_0000, low: 5)), prefix: 64),
                ], gateway: IPv4Address(bits: 0x0A01_0201), gateway6: IPv6Address(high: 0xFD00_0001_0000_0000, low: 1),
                mtu: 1450),
            GuestInterface(mac: MACAddress(bits: 2), addresses: [], mtu: 65535),
        ], resolvers: [.v4(IPv4Address(bits: 0x0A01_0201)), .v6(IPv6Address(high: 0, low: 1))],
        searchDomains: ["vm", "default.vm"],
        hosts: [GuestHost(.v4(IPv4Address(bits: 0x0A01_0203)), names: ["web", "web.vm"])])

    static let replies: [GuestReply] = [
        GuestReply(number: 1),
        GuestReply(
            number: .max,
            error: {
                var error = CoveyError(.notFound, "m", remedy: "r", retryable: true)
                error.causes = ["x", "y"]
                return error
            }()),
        GuestReply(number: 2, configured: .already),
        GuestReply(
            number: 3,
            execs: [
                GuestExecInfo(id: "a", pid: 7, written: [.standardOutput: 5], kept: [.standardError: 0], inputTaken: 9),
                GuestExecInfo(id: "b", exit: .exited(-1)), GuestExecInfo(id: "c", exit: .signalled(9)),
                GuestExecInfo(id: "d", exit: .notStarted(code: 127, message: "no")),
            ]),
        GuestReply(number: 4, attached: .init(from: [.standardOutput: 3], inputTaken: 1, inputCredit: 65536)),
        GuestReply(
            number: 5,
            ports: [
                ListeningPort(
                    transport: .tcp, address: .v4(IPv4Address(bits: 0)), port: 22, program: "sshd", pid: 411),
                ListeningPort(transport: .udp, address: .v6(IPv6Address(high: 0, low: 1)), port: 65535),
            ]),
        GuestReply(
            number: 6, usage: GuestUsage(memory: .mebibytes(128), available: .mebibytes(96), load: 1.25)),
    ]

    static let hello = GuestHello(
        abilities: [.exec, .clock], agentVersion: "0.1.0", bootID: "b", kernelRelease: "6.1",
        timings: GuestBootTimings(agentStarted: .milliseconds(900), rootMounted: .microseconds(1_200_345)),
        configured: true, problem: CoveyError(.failure, "x"))

    @Test("every request survives the wire", arguments: requests)
    func request(_ request: GuestRequest) throws {
        let (number, decoded) = try GuestRequest.decode(request.encoded(number: 300))
        #expect(number == 300)
        #expect(decoded == request)
    }

    @Test("every reply survives the wire", arguments: replies)
    func reply(_ reply: GuestReply) throws { #expect(try GuestReply.decode(reply.encoded) == reply) }

    @Test("hello, events and exits survive the wire")
    func others() throws {
        #expect(try GuestHello.decode(MessageTests.hello.encoded) == MessageTests.hello)
        var named = MessageTests.hello
        named.hostname = "web"
        #expect(try GuestHello.decode(named.encoded) == named)
        let events: [GuestEvent] = [
            .configured, .started, .execEnded(id: "x", .exited(3)), .rebooting, .poweringOff(reason: "r"), .goingDown,
        ]
        for event in events { #expect(try GuestEvent.decode(event.encoded) == event) }
        let exit = GuestExitMessage(exit: .signalled(11), written: [.standardOutput: 1 << 40])
        #expect(try GuestExitMessage.decode(exit.encoded) == exit)
        let error = CoveyError(.conflict, "taken")
        #expect(try GuestErrorMessage.decode(GuestErrorMessage.encode(error)) == error)
        #expect(
            try HostOpen.decode(HostOpen(version: 3, oldestVersion: 2).encoded)
                == HostOpen(version: 3, oldestVersion: 2))
    }

    @Test("the bytes of protocol 1 do not change", arguments: goldenMessages.keys.sorted())
    func golden(_ name: String) throws {
        let bytes: [UInt8] =
            switch name {
            case "hello": MessageTests.hello.encoded
            case "open": HostOpen(version: 1, oldestVersion: 1).encoded
            case "exit": GuestExitMessage(exit: .exited(7), written: [.standardOutput: 300]).encoded
            case "event": GuestEvent.execEnded(id: "main", .notStarted(code: 127, message: "no")).encoded
            case _ where name.hasPrefix("request"):
                MessageTests.requests[Int(name.dropFirst(7)) ?? 0].encoded(number: 1)
            case _: MessageTests.replies[Int(name.dropFirst(5)) ?? 0].encoded
            }
        #expect(hex(bytes) == goldenMessages[name])
    }

    @Test("what a guest says to people holds no control sequence and has an end")
    func plain() throws {
        let exit = GuestExitMessage(exit: .notStarted(code: 1, message: "a\u{1B}[2Jb\u{9B}\n"), written: [:])
        #expect(
            try GuestExitMessage.decode(exit.encoded).exit
                == .notStarted(code: 1, message: "a\u{FFFD}[2Jb\u{FFFD}\u{FFFD}"))
        let error = CoveyError(.failure, String(repeating: "x", count: 100_000))
        #expect(try GuestErrorMessage.decode(GuestErrorMessage.encode(error)).message.count == 1024)
    }

    @Test("addresses of an odd length, ports without a number and more ports than there may be are refused")
    func hostileFigures() throws {
        func reply(_ body: (inout FieldWriter) -> Void) -> [UInt8] {
            var out = FieldWriter()
            out.put(1, UInt64(1))
            body(&out)
            return out.bytes
        }
        func port(_ out: inout FieldWriter, address: [UInt8], number: UInt64?, transport: UInt64 = 1) {
            out.put(6) {
                $0.put(1, transport)
                $0.put(2, address)
                $0.put(3, number)
            }
        }
        for bytes in [
            reply { port(&$0, address: [1, 2, 3], number: 1) }, reply { port(&$0, address: [], number: 1) },
            reply { port(&$0, address: [1, 2, 3, 4], number: nil) },
            reply { port(&$0, address: [1, 2, 3, 4], number: 65536) },
            reply { port(&$0, address: [1, 2, 3, 4], number: 1, transport: 3) },
            reply { out in for _ in 0...1024 { port(&out, address: [1, 2, 3, 4], number: 1) } },
            reply { $0.put(7) { $0.put(1, UInt64.max) } },
        ] {
            #expect(throws: FrameFault.self) { _ = try GuestReply.decode(bytes) }
        }
        let program = GuestReply(
            number: 1,
            ports: [ListeningPort(transport: .tcp, address: .v4(IPv4Address(bits: 1)), port: 1, program: "a\u{1B}[2J")])
        #expect(try GuestReply.decode(program.encoded).ports.first?.program == "a\u{FFFD}[2J")
    }

    @Test("fields and requests that a program does not know are skipped")
    func unknown() throws {
        #expect(try GuestReply.decode(GuestReply(number: 5).encoded + [200, 2, 9, 9]) == GuestReply(number: 5))
        #expect(try GuestRequest.decode([1, 1, 5, 2, 1, 99]).request == nil)
        #expect(try GuestEvent.decode([1, 1, 99]) == nil)
    }

    @Test("a message longer than a frame comes whole, and one longer than 4 MiB is refused")
    func long() throws {
        var host = HostSideSession(session: 5)
        let program = Program(arguments: ["sh", "-c", String(repeating: "x", count: 200_000)])
        let request = GuestRequest.start(GuestExecRequest(id: "a", program: program), attach: nil)
        var side = GuestSideSession()
        side.receive(host.opening + (try host.request(request)).bytes)
        guard case .opened? = side.next() else {
            Issue.record("the session did not open")
            return
        }
        #expect(side.next() == .request(number: 1, request))
        let huge = Program(arguments: [String(repeating: "x", count: 4 << 20)])
        #expect(throws: CoveyError.self) {
            _ = try host.request(.start(GuestExecRequest(id: "a", program: huge), attach: nil))
        }
    }

    @Test(
        "a confinement, and a privileged exec with more arguments than a message has fields, arrive as they were sent")
    func confinement() throws {
        var options = Confinement()
        options.appliesAlone = true
        options.noNewPrivileges = true
        options.droppedCapabilities = ["ALL"]
        options.devices = ["/dev/fuse:r"]
        options.maskedPaths = ["/proc/keys"]
        options.pidsLimit = 9
        var configuration = GuestConfiguration(purpose: .idle, runtime: RuntimeOptions())
        configuration.runtime?.confinement = options
        configuration.startsConfined = true
        var program = Program(arguments: Array(repeating: "x", count: 20_000) + [""])
        program.privileged = true
        let start = GuestRequest.start(GuestExecRequest(id: "a", program: program), attach: nil)
        for request in [GuestRequest.configure(configuration), start] {
            let isSame = try GuestRequest.decode(request.encoded(number: 1)).request == request
            #expect(isSame)
        }
    }

    @Test("no bytes crash a decoder, and what a guest's message decodes to can be encoded and decoded again")
    func messageFuzz() throws {
        let events: [GuestEvent] = [.ready, .notReady("why"), .poweringOff(reason: "done"), .outOfMemory("killed")]
        var corpus = MessageTests.requests.map { $0.encoded(number: 1) } + MessageTests.replies.map(\.encoded)
        corpus += [MessageTests.hello.encoded] + events.map(\.encoded)
        for input in Fuzzer(corpus, rounds: 15_000) {
            let bytes = input.bytes
            _ = try? GuestRequest.decode(bytes)
            _ = try? GuestErrorMessage.decode(bytes)
            if let reply = try? GuestReply.decode(bytes) {
                #expect(try GuestReply.decode(reply.encoded).number == reply.number, "\(input)")
            }
            if let hello = try? GuestHello.decode(bytes) {
                #expect(try GuestHello.decode(hello.encoded) == hello, "\(input)")
            }
            if let event = try? GuestEvent.decode(bytes) {
                #expect(try GuestEvent.decode(event.encoded) != nil, "\(input)")
            }
            if let exit = try? GuestExitMessage.decode(bytes) {
                #expect(try GuestExitMessage.decode(exit.encoded) == exit, "\(input)")
            }
        }
    }

    @Test("no stream makes a side crash, or hold more than a frame")
    func streamFuzz() throws {
        var seeded = Seeded(state: 100)
        var host = HostSideSession(session: 5)
        var good = host.opening
        for request in MessageTests.requests { good += try host.request(request).bytes }
        good += host.input(channel: 1, offset: 0, seeded.bytes(100))
        var guest = GuestSideSession()
        guest.receive(host.opening)
        _ = guest.next()
        var answers = guest.hello(MessageTests.hello)
        for reply in MessageTests.replies { answers += guest.reply(reply) }
        answers += guest.output(channel: 1, .standardOutput, offset: 0, [1, 2, 3])
        var reader = GuestFrameReader()
        var side = GuestSideSession()
        for input in Fuzzer([good, answers], rounds: 3000) {
            side.receive(input.bytes)
            while side.next() != nil {}
            reader.append(input.bytes)
            while reader.next() != nil {}
            #expect(reader.held <= Frame.longestPayload + Frame.headerLength + SessionMarker.bytes.count, "\(input)")
            // A fault ends the host's session, so each input gets a new one.
            var other = HostSideSession(session: 5)
            other.receive(input.bytes)
            var messages = 0
            while (try? other.next()) != nil { messages += 1 }
            #expect(messages <= input.bytes.count / Frame.headerLength, "\(input)")
        }
    }
}
