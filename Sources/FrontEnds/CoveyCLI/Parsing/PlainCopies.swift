internal import ArgumentParser
internal import CoveyModel

extension ForkCommand {
    /// Reads a ``PlainLine`` with `--name` and `--count`; nil leaves the line to the parser.
    static func plain(_ arguments: [String]) -> ForkCommand? {
        guard arguments.first == "fork", let line = PlainLine(arguments.dropFirst(), flags: []),
            let vm = line.onlyTarget
        else { return nil }
        var fork = ForkCommand()
        fork.global = line.global
        fork.vm = vm
        fork.count = nil
        fork.name = nil
        fork.node = nil
        fork.timeout = nil
        for (option, value) in line.options {
            switch option {
            case "--name": fork.name = value
            case "--count" where (1...ForkRequest.mostCopies).contains(Int(value) ?? 0): fork.count = Int(value)
            default: return nil
            }
        }
        return fork
    }
}

extension SnapshotRestoreCommand {
    /// Reads a ``PlainLine`` with `--as`; nil leaves the line to the parser.
    static func plain(_ arguments: [String]) -> SnapshotRestoreCommand? {
        guard arguments.starts(with: ["snapshot", "restore"]), let line = PlainLine(arguments.dropFirst(2), flags: []),
            let snapshot = line.onlyTarget, line.options.map(\.name) == ["--as"]
        else { return nil }
        var place = SnapshotNodeOption()
        place.node = nil
        var restore = SnapshotRestoreCommand()
        restore.global = line.global
        restore.snapshot = snapshot
        restore.as = line.options[0].value
        restore.place = place
        restore.cold = false
        restore.force = false
        restore.discard = false
        restore.timeout = nil
        return restore
    }
}

extension PlainLine {
    fileprivate var onlyTarget: String? { command.isEmpty && !hasTerminator ? target : nil }
}
