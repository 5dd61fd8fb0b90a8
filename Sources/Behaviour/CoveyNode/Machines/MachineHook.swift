internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM

/// A life-cycle feature of a VM. It conforms to one refinement for each point at which it wants to be called.
protocol MachineHook {}

/// Receives every message of the worker, and picks out its own by type.
protocol MessageHook: MachineHook {
    func handle(_ message: any WorkerMessage) async throws
}

/// Runs in every turn, after the messages and before the planner.
protocol PreplanHook: MachineHook {
    func preplan() async throws
}

/// Holds state that the store does not. While it is busy, the worker of a stopped VM is kept.
protocol StatefulHook: MachineHook {
    var isBusy: Bool { get }
}

/// Can replace the planner's decision.
protocol PlanHook: MachineHook {
    func adjust(_ action: MachineAction, for machine: VirtualMachine) -> MachineAction
}

/// Can hold back a start, before anything is prepared for it.
protocol AdmissionHook: MachineHook {
    /// A hook that returns false must see to it that the worker is woken when its answer may change.
    func admit(_ machine: VirtualMachine) async throws -> Bool
}

/// Advances multi-step work in every turn, before operations are settled.
protocol ProgressHook: MachineHook {
    /// Returns whether it changed the VM's record.
    func advance(_ machine: VirtualMachine) async throws -> Bool
}

/// Runs at the end of every turn. It must be idempotent.
protocol ReconcileHook: MachineHook {
    func reconcile(_ machine: VirtualMachine) async throws
}

/// Prepares the host after a run's intent is stored, and before its VMM is launched.
protocol PrestartHook: MachineHook {
    func prestart(_ launch: inout Launch) async throws
}

/// Adds to the configuration of a guest that has just booted.
protocol GuestConfigurationHook: MachineHook {
    func configure(
        _ configuration: inout GuestConfiguration, of machine: VirtualMachine, abilities: GuestAbilities) async throws
}

/// Is told of the milestones of a run.
protocol RunObserver: MachineHook {
    func observe(_ milestone: RunMilestone, of run: ActiveRun)
}

/// Cleans up after a VMM is gone. It must be idempotent and need no state: another daemon may have started the run.
protocol PoststopHook: MachineHook {
    func poststop(_ handle: MachineHandle) async throws
}

enum RunMilestone {
    /// The VMM was launched or adopted. Hooks reset their per-run state here.
    case attached
    /// A session with the guest agent has opened.
    case connected(GuestHello)
    /// A booted guest has accepted its configuration.
    case configured(VirtualMachine)
    /// The processes of a restored guest run again.
    case thawed(VirtualMachine)
}

/// A VMM that is about to be launched.
struct Launch {
    /// The VM, with the devices of this run.
    let machine: VirtualMachine
    /// The memory to restore; nil for a boot.
    let restored: KeptRun?
    /// Whether that memory still has the addresses of the VM that it was copied from.
    let hasForeignAddresses: Bool
    /// Runs if the start fails.
    let undo: UndoList
    let stopwatch: Stopwatch
    var plan: LaunchPlan
    var seat = KernelSeat()
    var shares = ShareLayout()
}

/// A worker's hooks, by the point at which they are called.
final class Hooks {
    let message: [any MessageHook]
    let preplan: [any PreplanHook]
    let plan: [any PlanHook]
    let admission: [any AdmissionHook]
    let progress: [any ProgressHook]
    let reconcile: [any ReconcileHook]
    let prestart: [any PrestartHook]
    let guestConfiguration: [any GuestConfigurationHook]
    let poststop: [any PoststopHook]
    private let observers: [any RunObserver]
    private let jobs: [any MachineJob]
    private let stateful: [any StatefulHook]

    init(_ all: [any MachineHook]) {
        message = all.compactMap { $0 as? any MessageHook }
        preplan = all.compactMap { $0 as? any PreplanHook }
        plan = all.compactMap { $0 as? any PlanHook }
        admission = all.compactMap { $0 as? any AdmissionHook }
        progress = all.compactMap { $0 as? any ProgressHook }
        reconcile = all.compactMap { $0 as? any ReconcileHook }
        prestart = all.compactMap { $0 as? any PrestartHook }
        guestConfiguration = all.compactMap { $0 as? any GuestConfigurationHook }
        poststop = all.reversed().compactMap { $0 as? any PoststopHook }
        observers = all.compactMap { $0 as? any RunObserver }
        jobs = all.compactMap { $0 as? any MachineJob }
        stateful = all.compactMap { $0 as? any StatefulHook }
    }

    var isBusy: Bool { jobs.contains { $0.isRunning } || stateful.contains { $0.isBusy } }

    func announce(_ milestone: RunMilestone, of run: ActiveRun) {
        for observer in observers { observer.observe(milestone, of: run) }
    }

    func cancelJobs() async {
        for job in jobs { await job.cancel() }
    }
}
