internal import CoveyModel

extension MachineRequest {
    /// The labels of the container that Compose replaces by this one, which it removes only afterwards. Nil for a
    /// container that is not Compose's.
    var predecessorLabels: [String: String]? {
        let keys: [String] = [
            ComposeLabel.project, ComposeLabel.service, ComposeLabel.oneOff, "com.docker.compose.container-number",
        ]
        let own: [String: String] = labels.filter { keys.contains($0.key) }
        return own.count == keys.count ? own : nil
    }

    /// Takes over what `covey vm set` has restricted, and a Compose file has no key for.
    mutating func keepRestrictions(of old: MachineSpec) {
        diskLimit = old.diskLimit
        guard networks != [] else { return }
        egress = old.egress
        networkLimit = old.networkLimit
    }
}
