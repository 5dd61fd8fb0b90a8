internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyVMM

/// A message to a VM's worker. Hooks and jobs declare their own types.
protocol WorkerMessage: Hashable, Sendable {
    /// Whether it is delivered again after a store outage interrupted its handling.
    var isRetried: Bool { get }
}

extension WorkerMessage {
    var isRetried: Bool { true }

    fileprivate func equals(_ other: any WorkerMessage) -> Bool { self == other as? Self }
}

/// Asks for a turn and nothing else.
struct Reconcile: WorkerMessage {}

extension Operation: WorkerMessage {}
extension VMMEvent: WorkerMessage {}
extension GuestEvent: WorkerMessage {}

/// A message in a mailbox.
struct Envelope: Equatable, Sendable {
    let message: any WorkerMessage
    /// The run that it is about; nil if it is about the VM.
    let generation: Int64?

    init(_ message: some WorkerMessage, run generation: Int64? = nil) {
        self.message = message
        self.generation = generation
    }

    static func == (left: Envelope, right: Envelope) -> Bool {
        left.generation == right.generation && left.message.equals(right.message)
    }
}
