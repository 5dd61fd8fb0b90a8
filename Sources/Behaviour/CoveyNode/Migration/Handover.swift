internal import CoveyModel
internal import CoveyRepositories
internal import Logging

/// Removes the VMM and the files that a live migration has left on its source.
///
/// If the daemon dies first, the next one ends the VMM, and the files remain as leaks.
struct Handover {
    let departure: Departure
    let cleanup: RunCleanup
    let machines: NodeMachines
    let copies: IncomingCopies

    /// Does nothing unless another node has taken over from this run.
    func finish(_ generation: Int64) async {
        let vm = departure.vm
        do {
            try await vm.node.overOutages {
                guard let machine = try await ifFound({ try await machines.get(vm.id) }),
                    machine.status.move?.run == generation + 1
                else { return }
                // The VM may return as soon as the run's record is gone, and then waits for its copy's turn.
                try await copies.with(vm.id) { _ in
                    try await cleanup.cleanUp(generation)
                    try await departure.removeFiles(of: machine)
                }
            }
        } catch { vm.logger.error("cannot clean up after a live migration", metadata: ["error": "\(error)"]) }
    }
}
