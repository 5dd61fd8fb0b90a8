internal import CoveyModel
internal import CoveyVMM

/// Whether emulated vCPUs run in parallel, or take turns on one host thread.
enum TCGThreads: String, Sendable {
    case single
    case multi

    /// Before 8.1, a vCPU can keep the translation of code that another one has just changed. Linux patches itself at
    /// every boot, and then loops on a breakpoint that is no longer there. Source: QEMU, commit deba78709a.
    private static let firstSafeVersion: QEMUVersion = QEMUVersion("8.1")

    /// Chooses for a VM. QEMU's version is only asked for if it matters; an unknown one counts as old.
    init(for plan: LaunchPlan, version: () async -> String?) async {
        guard plan.accelerator == .tcg, plan.cpus > 1 else {
            self = .multi
            return
        }
        let installed: QEMUVersion = QEMUVersion(await version() ?? "")
        self = installed < Self.firstSafeVersion ? .single : .multi
    }
}
