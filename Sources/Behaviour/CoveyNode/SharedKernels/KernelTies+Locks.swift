internal import CoveyModel

extension KernelTies {
    /// A host path that the two must not write to from two kernels; nil if there is none. Either can opt out, since after
    /// a reboot either may be the second.
    func contested(with other: KernelTies) -> String? {
        guard !machine.spec.isJob, !other.machine.spec.isJob else { return nil }
        return withLockedPaths.commonWrites(with: other.withLockedPaths)
    }

    /// A host path for which the two need common locks, what the other does with it, and what they lose in two kernels.
    func lockedPath(with other: KernelTies) -> (path: String, action: String, loss: String)? {
        if let path = commonWrites(with: other) {
            return (path, "also writes to", "locks do not span them, so a database there can lose data")
        }
        guard mayShareKernel(with: other) else { return nil }
        let loss: String = "locks and Unix sockets do not span them"
        return pathRead(from: other).map { ($0, "writes to", loss) }
            ?? other.pathRead(from: self).map { ($0, "reads", loss) }
    }

    /// How a message to its user calls the other.
    func title(of other: KernelTies) -> String {
        other.machine.metadata.tenant == machine.metadata.tenant ? "vm \(other.name)" : "another VM"
    }

    private var withLockedPaths: KernelTies {
        var locked: KernelTies = self
        locked.paths = paths.filter { lockedPaths.contains($0.key) }
        return locked
    }
}
