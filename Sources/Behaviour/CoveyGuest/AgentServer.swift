internal import CCovey
package import CoveyGuestProtocol
internal import CoveyModel
package import CoveySystem
internal import Glibc

/// The agent: serves one host at a time over the link, and runs programs that outlive the session.
///
/// Everything happens on the loop's thread.
package final class AgentServer {
    /// Programs that may run at once.
    package static let mostExecs = 256
    /// Programs that are kept after their end until somebody acknowledges them.
    package static let mostEnded = mostExecs
    /// Bytes that wait to be written before output of programs is held back.
    private static let linkWindow = 128 << 10
    /// Bytes of answers that may wait: a host that asks and never reads is cut off.
    private static let mostQueued = 8 << 20

    let loop: EventLoop
    let link: AgentLink
    let duties: any MachineDuties
    private var session = GuestSideSession()
    private var hello: GuestHello
    private(set) var defaults = ProgramDefaults()
    private(set) var execs: [String: Exec] = [:]
    private var order: [String] = []
    private var channels: [UInt32: String] = [:]
    private var lastServed = 0
    var goingDown: GuestShutdown?
    var mainTaken: (() -> Void)?
    var stopping: StopSequence?
    private var inputCredits: [UInt32: UInt64] = [:]
    private(set) var readiness: Readiness?
    lazy var health = HealthWatch(loop: loop) { [weak self] in self?.tell($0) }
    private let streams: HostStreams
    private let turn: CopyTurn
    let cutOff = CutOffExecs()
    /// Which session it is.
    private var sessions: UInt64 = 0
    /// What is to begin when programs are held no more.
    private var postponed: [(session: UInt64, number: UInt64, request: GuestRequest)] = []

    /// Makes an agent on a stream, or on a socket that its host connects to. `hello` says what it is; `configured` is
    /// what an agent before this one, in the same boot, was told. `program` is this program's file, and `hookFolder` has
    /// the user's own programs of a copy.
    package init(
        loop: EventLoop, link: consuming FileDescriptor, hello: GuestHello, duties: any MachineDuties,
        configured: GuestConfiguration? = nil, program: String = "/proc/self/exe",
        hookFolder: String = "/etc/covey/fork.d"
    ) throws(SystemError) {
        self.loop = loop
        streams = HostStreams(loop: loop, program: program)
        turn = CopyTurn(loop: loop, duties: duties, hookFolder: hookFolder)
        self.hello = hello
        self.duties = duties
        if let configured {
            defaults = ProgramDefaults(configured, trust: duties.trust, resetsOOMScore: true)
            self.hello.hostname = configured.hostname
            self.hello.note(configured.secrets, duties.trust)
        }
        self.link = try AgentLink(link, loop: loop)
        watchMemory(configured?.memory)
    }

    /// Begins to serve.
    package func begin() throws(SystemError) {
        link.onBytes = { [weak self] in self?.receive($0) }
        link.onGone = { [weak self] in self?.sessionGone() }
        link.onDrained = { [weak self] in self?.pump() }
        streams.onOutput = { [weak self] in self?.pump() }
        cutOff.onEnded = { [weak self] in self?.stopping?.advance() }
        streams.onCredit = { [weak self] channel, credit in
            guard let self else { return }
            self.send(self.session.inputCredit(channel: channel, upTo: credit))
        }
        try link.begin()
    }

    /// Ends every program of a test's agent and lets go of the link.
    package func end() {
        turn.end()
        for exec in execs.values + cutOff.all {
            if exec.exit == nil, let pid = exec.pid {
                do throws(SystemError) { try exec.signal(9) } catch { agentLog("\(error)") }
                _ = covey_await_child(pid)
            }
            exec.close()
        }
        readiness?.end()
        health.end()
        streams.dropAll()
        link.end()
    }

    // MARK: session

    private func receive(_ bytes: [UInt8]) {
        session.receive(bytes)
        while let input = session.next() { handle(input) }
        pump()
    }

    private func handle(_ input: GuestSideSession.Input) {
        switch input {
        case .opened(let open):
            link.dropQueue()
            sessions += 1
            detachAll()
            hello.protocolVersion = min(open.version, guestProtocolVersion)
            hello.ready = hello.ready || readiness?.isReady == true
            hello.hasDetachedExecs = execs.values.contains(where: \.isDetached)
            send(session.hello(hello))
            readiness?.repeatProblem()
            health.repeatVerdict()
            defaults.oomKills?.report()
        case .request(let number, let request): answer(number, request)
        case .input(let channel, let offset, let bytes):
            if let stream = streams[channel] {
                if !stream.take(at: offset, bytes) { breakSession("input exceeds the flow control window") }
                return
            }
            guard let exec = exec(on: channel) else { return }
            if !exec.input(at: offset, bytes) { breakSession("input exceeds the flow control window") }
        case .inputEnd(let channel):
            exec(on: channel)?.endInput()
            streams[channel]?.endInput()
        case .outputCredit(let channel, let output, let offset):
            exec(on: channel)?.credit(output, upTo: offset)
            streams[channel]?.credit(output, upTo: offset)
        case .detach(let channel):
            streams.drop(channel)
            exec(on: channel)?.attachment = nil
            channels[channel] = nil
        case .broken(let fault, let farewell):
            agentLog("the host violated the protocol: \(fault)")
            send(farewell)
            detachAll()
        }
    }

    private func breakSession(_ why: String) {
        send(session.sessionEnded(CoveyError(.corrupt, "the host violated the protocol: \(why)")))
        sessionGone()
    }

    /// Whether a host has a session and takes what is said in it.
    var isHeard: Bool { session.isOpen && link.taken > 0 }

    private func sessionGone() {
        session.reset()
        detachAll()
    }

    private func detachAll() {
        streams.dropAll()
        channels = [:]
        inputCredits = [:]
        for exec in execs.values where exec.attachment != nil { exec.attachment = nil }
    }

    private func exec(on channel: UInt32) -> Exec? {
        guard let id = channels[channel], let exec = execs[id], exec.attachment?.channel == channel else { return nil }
        return exec
    }

    private func send(_ bytes: [UInt8]) {
        link.send(bytes)
        if link.queued > AgentServer.mostQueued {
            link.dropQueue()
            sessionGone()
        }
    }

    /// Tells the host something.
    package func tell(_ event: GuestEvent) { send(session.event(event)) }

    /// Sends output while the link takes it, one piece of each program in turn.
    private func pump() {
        pumpPrograms()
        streams.pump(session, while: { link.queued < AgentServer.linkWindow }, send)
    }

    private func pumpPrograms() {
        var idle = 0
        while link.queued < AgentServer.linkWindow, !channels.isEmpty, idle < order.count {
            lastServed = (lastServed + 1) % order.count
            guard let exec = execs[order[lastServed]], let channel = exec.attachment?.channel,
                let piece = exec.nextPiece()
            else {
                idle += 1
                continue
            }
            idle = 0
            switch piece {
            case .bytes(let output, let offset, let bytes):
                send(session.output(channel: channel, output, offset: offset, bytes))
            case .dropped(let output, let offset): send(session.dropped(channel: channel, output, to: offset))
            case .exit(let message):
                send(session.exit(channel: channel, message))
                channels[channel] = nil
            }
        }
    }

    // MARK: requests

    private func answer(_ number: UInt64, _ request: GuestRequest?) {
        if hello.held, let request, postpones(request) { return postponed.append((sessions, number, request)) }
        var reply = GuestReply(number: number)
        do throws(CoveyError) {
            if case .goOn(let news)? = request, let copy = news.copy { return try goOn(news, as: copy, number) }
            if case .flush? = request { return duties.flush(then: later(number)) }
            if case .refreshShare(let tag, let paths)? = request {
                return try ShareEvents.raise(for: paths, of: tag, in: defaults.watches, on: loop, then: later(number))
            }
            try carryOut(request, &reply)
        } catch {
            reply.error = error
        }
        send(session.reply(reply))
    }

    private func carryOut(_ request: GuestRequest?, _ reply: inout GuestReply) throws(CoveyError) {
        switch request {
        case nil: throw CoveyError(.unsupported, "the guest agent does not support this request")
        case .configure(let configuration): reply.configured = try configure(configuration)
        case .start(let request, let attachment):
            guard hello.configured else { throw CoveyError(.conflict, "the VM is not configured") }
            try start(request)
            if let attachment { reply.attached = try attach(request.id, attachment) }
        case .attach(let id, let attachment): reply.attached = try attach(id, attachment)
        case .execs: reply.execs = order.compactMap { execs[$0]?.information }
        case .acknowledge(let id): try acknowledge(id)
        case .signal(let id, let signal):
            let exec = try find(id)
            do throws(SystemError) { try exec.signal(signal) } catch { throw error.coveyError }
        case .resize(let id, let size): try find(id).resize(size)
        case .shutdown(let how, let grace):
            loop.post { self.shutDown(how, grace: .milliseconds(Int64(clamping: grace)), reason: "host") }
        case .setClock(let time): if !duties.slewClock(to: time) { try duties.setClock(time) }
        case .hold:
            try duties.hold()
            note(held: true)
        case .goOn(let news):
            guard !turn.isUnderWay else { throw CoveyError(.conflict, "the VM is being initialised as a fork") }
            try duties.setClock(news.clock)
            duties.reseed(news.seed)
            duties.letGo(sharesMemory: news.sharesMemory)
            note(held: false)
        case .ping, .flush, .refreshShare: break
        case .returnMemory(let amount):
            do throws(SystemError) {
                try BackgroundWork.start(on: loop, { FreeMemory.reportAgain(amount) }, then: {})
            } catch { throw error.coveyError }
        case .copyShare(let copy): try ShareMounts.store(copy)
        case .setSecrets(let secrets):
            guard hello.configured else { throw CoveyError(.conflict, "the VM is not configured") }
            defaults.set(secrets)
            defer { hello.note(secrets, duties.trust) }
            try duties.setSecrets(secrets)
        case .shareKernel(let member):
            guard hello.configured, !hello.held || MemberGroup.workload != nil, goingDown == nil, getpid() == 1 else {
                throw CoveyError(.conflict, "the VM cannot share its kernel now")
            }
            do throws(SystemError) { try Keeper.start(for: member) } catch { throw error.coveyError }
        case .setNetwork(let network, let hostname):
            guard hello.configured else { throw CoveyError(.conflict, "the VM is not configured") }
            try duties.setNetwork(network, hostname: hostname)
            hello.hostname = hostname ?? hello.hostname
        case .growDisk(let serial, let bytes): try MachineDisks.grow(serial, to: bytes)
        case .mountDisk(let mount), .releaseDisk(let mount):
            guard hello.configured else { throw CoveyError(.conflict, "the VM is not configured") }
            if case .mountDisk = request { try MachineDisks.plug(mount) } else { try MachineDisks.release(mount) }
        case .listeningPorts: reply.ports = ListeningSockets.all()
        case .usage:
            reply.usage = try MachineUsage.read()
            reply.usage?.probeMilliseconds = health.probeTime.wholeMilliseconds
        case .stream(let request, let attachment):
            guard hello.configured else { throw CoveyError(.conflict, "the VM is not configured") }
            reply.attached = try streams.open(request, attachment, defaults)
        case .setHealth(let probe):
            guard hello.configured else { throw CoveyError(.conflict, "the VM is not configured") }
            if goingDown == nil { health.watch(probe, defaults) }
        }
    }

    /// What answers a request whose work runs in the background.
    private func later(_ number: UInt64) -> () -> Void {
        { [asked = sessions] in
            if asked == self.sessions { self.send(self.session.reply(GuestReply(number: number))) }
        }
    }

    /// Whether a request starts a process, which must not run while all others are held.
    private func postpones(_ request: GuestRequest) -> Bool {
        if case .start = request { return true }
        if case .stream = request { return true }
        return false
    }

    private func note(held: Bool) {
        hello.held = held
        health.isHeld = held
        readiness?.isHeld = held
        guard !held else { return }
        let late = postponed.filter { $0.session == sessions }
        postponed = []
        loop.post { for one in late where one.session == self.sessions { self.answer(one.number, one.request) } }
    }

    /// Goes on as another machine; the answer comes when its programs do.
    private func goOn(_ news: GuestGoingOn, as copy: GuestCopy, _ number: UInt64) throws(CoveyError) {
        guard hello.configured, goingDown == nil else {
            throw CoveyError(.conflict, "only a running VM can resume as a fork")
        }
        let asked = sessions
        try turn.begin(news, copy, isHeld: hello.held, defaults) {
            hello.hostname = copy.hostname
            leaveSource()
        } done: {
            self.note(held: copy.staysFrozen)
            if asked == self.sessions { self.send(self.session.reply(GuestReply(number: number))) }
        }
    }

    /// What the host of the machine before had opened is not this one's.
    private func leaveSource() {
        for channel in channels.keys.sorted() + streams.channels {
            send(session.channelClosed(channel: channel, CoveyError(.conflict, "the VM resumed as a fork")))
        }
        detachAll()
        for id in order where id != mainExecID && execs[id]?.isDetached != true {
            if let exec = execs.removeValue(forKey: id) { cutOff.take(exec) }
        }
        order.removeAll { execs[$0] == nil }
        lastServed = 0
        for exec in execs.values { exec.beginAnew() }
    }

    private func find(_ id: String) throws(CoveyError) -> Exec {
        guard let exec = execs[id] else { throw .notFound("exec", id) }
        return exec
    }

    private func configure(_ configuration: GuestConfiguration) throws(CoveyError) -> GuestConfigured {
        if let problem = hello.problem { throw problem }
        if hello.configured { return .already }
        let resetsOOMScore = try duties.configure(configuration)
        defaults = ProgramDefaults(configuration, trust: duties.trust, resetsOOMScore: resetsOOMScore)
        if defaults.main != nil || Membership.current != nil { defaults.watches = WatchService(configuration.mounts) }
        watchMemory(configuration.memory)
        hello.configured = true
        hello.hostname = configuration.hostname
        hello.note(configuration.secrets, duties.trust)
        loop.post { self.tell(.configured) }
        BootHook.start(defaults)
        switch configuration.purpose {
        case .program(let program):
            let main = GuestExecRequest(
                id: mainExecID, program: program, terminalSize: configuration.terminalSize,
                overflow: configuration.overflow)
            try start(main)
        case .imageInit, .idle: break
        }
        loop.post { self.tell(.started) }
        readiness = Readiness(loop: loop) { [weak self] in self?.tell($0) }
        readiness?.begin(configuration.readiness, defaults, initSpeaks: duties.initSpeaks)
        return .done
    }

    private func watchMemory(_ memory: ByteCount?) {
        guard let memory else { return }
        do throws(SystemError) {
            defaults.oomKills = try OOMWatch(memory: memory, loop: loop) { [weak self] in self?.tell($0) }
        } catch { agentLog("OOM kills will not be reported: \(error)") }
    }

    /// The image's init has started all that it was to start.
    package func initIsReady() { readiness?.reached() }

    private func start(_ request: GuestExecRequest) throws(CoveyError) {
        guard !request.id.isEmpty, request.id.utf8.count <= 64 else {
            throw CoveyError(.invalid, "an exec ID must have 1 to 64 characters")
        }
        if execs[request.id] != nil { return }
        guard goingDown == nil else { throw CoveyError(.unavailable, "the VM is shutting down", retryable: false) }
        guard execs.values.count(where: { $0.exit == nil }) < AgentServer.mostExecs else {
            throw CoveyError(
                .exhausted, "the VM has reached its limit of \(AgentServer.mostExecs) execs",
                remedy: "stop some of them (covey exec ls)")
        }
        let main = defaults.main(for: request)
        let exec =
            if let shell = request.shell {
                try Exec.serving(shell, request, beside: execs.values, defaults, loop: loop)
            } else {
                Exec(request, defaults, loop: loop) { main?.release() }
            }
        execs[request.id] = exec
        order.append(request.id)
        exec.onOutput = { [weak self] in self?.pump() }
        exec.onInputDrained = { [weak self, weak exec] in
            guard let self, let exec else { return }
            self.creditInput(exec)
        }
        exec.onEnd = { [weak self, weak exec] in
            guard let self, let exec else { return }
            self.ended(exec)
        }
        exec.begin()
    }

    private func attach(_ id: String, _ attachment: GuestAttachment) throws(CoveyError) -> GuestReply.Attached {
        let exec = try find(id)
        if let before = exec.attachment?.channel {
            channels[before] = nil
            let error = CoveyError(.conflict, "another client took over exec \(id)")
            send(session.channelClosed(channel: before, error))
        }
        var from: [GuestOutput: UInt64] = [:]
        var credit: [GuestOutput: UInt64] = [:]
        let window = min(UInt64(attachment.window), UInt64(OutputRing.capacity))
        for output in GuestOutput.allCases {
            let wanted = attachment.from[output] ?? exec.kept[output] ?? 0
            from[output] = min(wanted, exec.written[output] ?? 0)
            credit[output] = (from[output] ?? 0) + window
        }
        exec.attachment = Exec.Attachment(channel: attachment.channel, window: window, next: from, credit: credit)
        channels[attachment.channel] = id
        inputCredits[attachment.channel] = exec.inputCredit
        var attached = GuestReply.Attached(from: from, inputTaken: exec.inputTaken, inputCredit: exec.inputCredit)
        attached.pid = exec.pid
        return attached
    }

    private func acknowledge(_ id: String) throws(CoveyError) {
        guard let exec = execs[id] else { return }
        guard exec.exit != nil else { throw CoveyError(.conflict, "exec \(id) is still running") }
        forget(id)
        if id == mainExecID { loop.post { self.mainTaken?() } }
    }

    private func forget(_ id: String) {
        guard let exec = execs.removeValue(forKey: id) else { return }
        if let channel = exec.attachment?.channel { channels[channel] = nil }
        exec.close()
        order.removeAll { $0 == id }
    }

    // MARK: programs

    private func creditInput(_ exec: Exec) {
        guard let channel = exec.attachment?.channel else { return }
        let credit = exec.inputCredit
        guard credit >= (inputCredits[channel] ?? 0) + Exec.inputWindow / 4 else { return }
        inputCredits[channel] = credit
        send(session.inputCredit(channel: channel, upTo: credit))
    }

    private func ended(_ exec: Exec) {
        guard let exit = exec.exit else { return }
        pump()
        tell(.execEnded(id: exec.request.id, exit))
        // One that is attached still has output or its exit code to deliver.
        let ended = order.filter { execs[$0]?.exit != nil && execs[$0]?.attachment == nil && $0 != mainExecID }
        if ended.count > AgentServer.mostEnded { forget(ended[0]) }
        if goingDown != nil {
            stopping?.advance()
        } else if exec.request.id == mainExecID {
            mainTaken = { self.shutDown(.powerOff, grace: .seconds(2), reason: "program ended") }
            powerOffWhenIgnored(patience: 2)
        }
    }

    /// Reaps a child that is one of the programs. Returns false where it is not.
    package func reapProgram(_ pid: Int32) -> Bool {
        guard let exec = execs.values.first(where: { $0.runs(as: pid) }) else {
            return readiness?.reapProgram(pid) ?? false || health.reapProgram(pid) || streams.reap(pid)
                || turn.reapProgram(pid) || cutOff.reap(pid)
        }
        exec.reap()
        return true
    }
}
