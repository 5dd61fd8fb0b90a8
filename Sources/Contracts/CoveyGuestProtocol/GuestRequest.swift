package import CoveyModel

/// What a host asks of a guest.
package enum GuestRequest: Hashable, Sendable {
    /// Configure this boot.
    case configure(GuestConfiguration)
    /// Start a program, and attach to it where wished.
    case start(GuestExecRequest, attach: GuestAttachment?)
    /// Attach to a program.
    case attach(id: String, GuestAttachment)
    /// List the programs.
    case execs
    /// Forget a program that has ended.
    case acknowledge(id: String)
    /// Signal a program.
    case signal(id: String, Int32)
    /// Change a terminal's size.
    case resize(id: String, GuestTerminalSize)
    /// Go down.
    case shutdown(GuestShutdown, graceMilliseconds: UInt64)
    /// Set the clock.
    case setClock(Timestamp)
    /// Answer.
    case ping
    /// Change the network, and the host name where one is given.
    case setNetwork(GuestNetwork, hostname: String?)
    /// Say what listens.
    case listeningPorts
    /// Say what is used.
    case usage
    /// Let the file system on a disk take all of it, once the disk has so many bytes.
    case growDisk(serial: String, bytes: UInt64)
    /// Open a stream, which lives as long as its channel.
    case stream(GuestStreamRequest, attach: GuestAttachment)
    /// Put a disk that was plugged in where it is to be seen; only for agents with ``GuestAbilities/plugging``.
    case mountDisk(GuestMount)
    /// Let go of a disk that is to be unplugged, and turn its place off; only for agents with
    /// ``GuestAbilities/plugging``.
    case releaseDisk(GuestMount)
    /// Ask a probe from now on, or none; the one that is asked already goes on, and is said again.
    case setHealth(Probe?)
    /// Keep all programs from running. What would start another one is answered when they go on.
    case hold
    /// Set the clock, make what is random anew, and let the programs go on.
    case goOn(GuestGoingOn)
    /// Write all cached data to the disks; only for agents with ``GuestAbilities/flush``.
    case flush
    /// Become the first member of a shared kernel, and start its keeper. Idempotent. Like the next two, only for agents
    /// with ``GuestAbilities/sharedKernels``.
    case shareKernel(GuestMember)
    /// Create or update the copy of a shared file. It may precede the configuration.
    case copyShare(GuestShareCopy)
    /// Drop what is cached of some paths of a share, and raise inotify events for them. Each is empty or starts with a slash.
    case refreshShare(tag: String, paths: [String])
    /// Replace all secrets; only for agents with ``GuestAbilities/secrets``.
    case setSecrets(GuestSecrets)
    /// Report this much free memory to the host again, which has touched it; only for agents with ``GuestAbilities/room``.
    case returnMemory(ByteCount)
}

/// What a guest is told before its programs go on: time has passed, or somebody else has its memory too.
package struct GuestGoingOn: Hashable, Sendable {
    /// The wall clock when the message is sent.
    package var clock: Timestamp
    /// At most 64 bytes that nobody else has: a secret.
    package var seed: [UInt8]
    /// What the machine is from now on, where it is a copy of another one; nil goes on as who it was. Only for agents with
    /// ``GuestAbilities/fork``.
    package var copy: GuestCopy?
    /// Whether its memory is one that others began with too: nothing of it can be given back, and the machine need not say
    /// what it does not use.
    package var sharesMemory = false
    /// The factor by which the host's load extends the time limits of a fork and its hooks.
    package var slowdown: UInt8 = 1

    /// Puts the parts together.
    package init(clock: Timestamp, seed: [UInt8], copy: GuestCopy? = nil) {
        self.clock = clock
        self.seed = seed
        self.copy = copy
    }
}

/// What a copy of a machine that runs is told of itself before its programs go on.
///
/// The machine takes it on in this order: the clock and what is random; name and interfaces, and open TCP connections
/// whose address is gone are reset; machine id, and host keys of the image's own ssh server; whatever a host had opened
/// (attached execs, attachments, streams) is cut off, and the output of the other programs restarts at
/// offset 0; then the executable files of `/etc/covey/fork.d` run, one after another in the order of their names, with
/// `COVEY_HOSTNAME` and `COVEY_MACHINE_ID`, for at most 5 seconds times ``GuestGoingOn/slowdown``. Only then do its processes resume, and only then
/// ``GuestRequest/goOn(_:)`` is answered. One of those files that fails, or is ended, is on the console and
/// keeps nobody from going on. Where the machine cannot become the copy, that is the answer, and its programs are held
/// as before. With what it has become in this run already, the machine only lets its programs go on.
package struct GuestCopy: Hashable, Sendable {
    /// 32 hexadecimal digits, as in ``GuestConfiguration/identity``.
    package var identity: String
    /// Its host name.
    package var hostname: String
    /// Its interfaces; nil where it has none.
    package var network: GuestNetwork?
    /// Which of the machine's runs goes on: a repeat within one changes nothing.
    package var run: Int64 = 0
    /// Whether it is the machine that it was, put back to an earlier moment: its machine id and its keys stay.
    package var isItself = false
    /// Stops before the hooks, with the processes still frozen. A repeat without it only changes the host name, runs the
    /// hooks and thaws. Only for agents with ``GuestAbilities/warmUp``.
    package var staysFrozen = false
    /// The VMs that were forked with it. Only its connections with these and with itself continue.
    package var peers: [IPAddress] = []

    /// Puts the parts together.
    package init(identity: String, hostname: String, network: GuestNetwork? = nil) {
        self.identity = identity
        self.hostname = hostname
        self.network = network
    }

    /// Tells one turn into a copy from another.
    package var turn: String { "\(identity)/\(run)" }
}

/// How a host attaches to a program.
package struct GuestAttachment: Hashable, Sendable {
    /// The channel that the host chose: higher than any before in the session.
    package var channel: UInt32
    /// Bytes of each output that may be under way.
    package var window: UInt32
    /// The next wanted byte of each output; none is the oldest that is kept.
    package var from: [GuestOutput: UInt64]

    /// Makes an attachment.
    package init(channel: UInt32, window: UInt32, from: [GuestOutput: UInt64] = [:]) {
        self.channel = channel
        self.window = window
        self.from = from
    }
}

/// What a guest answers to a request.
package struct GuestReply: Hashable, Sendable {
    /// Where output begins and input goes on.
    package struct Attached: Hashable, Sendable {
        /// The offset of the first byte that will come of each output.
        package var from: [GuestOutput: UInt64]
        /// Bytes of input that were taken.
        package var inputTaken: UInt64
        /// Input may be sent up to this offset.
        package var inputCredit: UInt64
        /// The process id of an exec.
        package var pid: Int32?

        /// Makes an answer.
        package init(from: [GuestOutput: UInt64] = [:], inputTaken: UInt64 = 0, inputCredit: UInt64 = 0) {
            self.from = from
            self.inputTaken = inputTaken
            self.inputCredit = inputCredit
        }
    }

    /// The request's number.
    package var number: UInt64
    /// Why it failed; nil where it did not.
    package var error: CoveyError?
    /// The answer to `configure`.
    package var configured: GuestConfigured?
    /// The answer to `execs`.
    package var execs: [GuestExecInfo]
    /// The answer to `attach`, or to `start` with an attachment.
    package var attached: Attached?
    /// The answer to `listeningPorts`.
    package var ports: [ListeningPort]
    /// The answer to `usage`.
    package var usage: GuestUsage?

    /// Makes a reply.
    package init(
        number: UInt64, error: CoveyError? = nil, configured: GuestConfigured? = nil, execs: [GuestExecInfo] = [],
        attached: Attached? = nil, ports: [ListeningPort] = [], usage: GuestUsage? = nil
    ) {
        self.number = number
        self.error = error
        self.configured = configured
        self.execs = execs
        self.attached = attached
        self.ports = ports
        self.usage = usage
    }
}
