internal import CoveySystem
internal import CoveyVMM

/// Creates a run's socket and log directories, and puts the files of restored memory in place.
struct RunDirectoryHook: PrestartHook {
    let vm: MachineContext

    func prestart(_ launch: inout Launch) async throws {
        if let restored = launch.restored {
            let tools = vm.layout.tools(vm.id)
            try await vm.pool.run { try restored.kept.keepTools(at: tools) }
            launch.plan.disks[1].path = tools
            launch.plan.state =
                restored.template == nil
                ? SavedState(path: restored.state, own: restored.memory)
                : SavedState(path: restored.state, template: restored.memory)
        }
        let directory = launch.plan.runFolder
        launch.undo.add { try await vm.pool.run { try removeTree(directory) } }
        try await vm.pool.run {
            try makeFolder(directory)
            try makeFolder(vm.layout.logs(vm.id))
        }
        try vm.faults.reach("start.folders")
    }
}
