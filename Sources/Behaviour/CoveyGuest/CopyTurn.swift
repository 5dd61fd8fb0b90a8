internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem

/// The way of a machine whose programs are held to being another one. Lives on the agent's loop.
///
/// The order is: the clock; what is random; name, interfaces and connections; machine id and host keys; the user's own
/// programs; and only then do all others go on.
final class CopyTurn {
    /// What the whole may take: a host waits for 30 seconds.
    private static let limit = Duration.seconds(25)
    /// What the user's own programs may take of it.
    private static let hookLimit = Duration.seconds(5)

    private let loop: EventLoop
    private let duties: any MachineDuties
    private let hookFolder: String
    private var hook: ForkHook?
    private var waiting: [() -> Void] = []
    /// The turn that the user's own programs are being told.
    private var turning: String?
    /// The turn that was over last.
    private var taken: String?
    /// The turn whose identity the VM has, while its processes stay frozen.
    private var prepared: String?

    /// `hookFolder` is where the user's own programs lie.
    init(loop: EventLoop, duties: any MachineDuties, hookFolder: String) {
        self.loop = loop
        self.duties = duties
        self.hookFolder = hookFolder
    }

    /// Whether the user's own programs run.
    var isUnderWay: Bool { turning != nil }

    /// Makes the machine the copy; `became` is called when it is one, and `done` when its programs go on: at once where
    /// it was one already. Errors: why it cannot be; its programs are held as before.
    func begin(
        _ news: GuestGoingOn, _ copy: GuestCopy, isHeld: Bool, _ defaults: ProgramDefaults, became: () -> Void,
        done: @escaping () -> Void
    ) throws(CoveyError) {
        let began = ContinuousClock.now
        guard copy.identity.utf8.count == 32, !copy.hostname.isEmpty else {
            throw CoveyError(.invalid, "a fork needs a name and a machine ID of 32 digits")
        }
        if let turning {
            guard turning == copy.turn else {
                throw CoveyError(.conflict, "the VM is already being initialised as another fork", retryable: true)
            }
            return waiting.append(done)
        }
        guard taken == copy.turn && !copy.staysFrozen || taken != copy.turn && isHeld else {
            throw CoveyError(.conflict, "the VM's processes must be frozen before it resumes as a fork")
        }
        try duties.setClock(news.clock)
        duties.reseed(news.seed)
        guard taken != copy.turn else {
            duties.letGo(sharesMemory: news.sharesMemory)
            return done()
        }
        if prepared == copy.turn { try duties.rename(as: copy) } else { try duties.become(copy) }
        prepared = copy.turn
        became()
        if copy.staysFrozen {
            // Thawing runs much of the same code, which an emulator now has translated.
            try duties.hold()
            return done()
        }
        turning = copy.turn
        waiting = [done]
        let left = CopyTurn.limit * news.slowdown - began.duration(to: .now)
        let limit = max(.zero, min(left, CopyTurn.hookLimit * news.slowdown))
        hook = ForkHook(copy, in: hookFolder, within: limit, defaults, loop: loop) {
            [weak self] in self?.finish(sharesMemory: news.sharesMemory)
        }
    }

    private func finish(sharesMemory: Bool) {
        taken = turning
        turning = nil
        duties.letGo(sharesMemory: sharesMemory)
        let waited = waiting
        waiting = []
        for done in waited { done() }
    }

    /// Reaps a child that is one of the user's own programs. Returns false where it is not.
    func reapProgram(_ pid: Int32) -> Bool { hook?.reapProgram(pid) ?? false }

    /// Ends what runs, without telling.
    func end() { hook?.cancel() }
}
