extension CoveyError {
    /// What to do about a full disk.
    package static let diskFullRemedy =
        "free space on the host: see covey system df, then remove VMs, volumes, snapshots or images"

    /// The error for something that a full disk prevents.
    package static func diskFull(_ what: String) -> CoveyError {
        CoveyError(.exhausted, "\(what): the host's disk is full", remedy: diskFullRemedy)
    }
}

extension MachineStatus {
    /// Whether its VMM has paused it until a write to the host's disk succeeds.
    package var isStalled: Bool {
        conditions.contains { $0.type == .ready && $0.reason == ConditionType.diskFull.rawValue }
    }
}
