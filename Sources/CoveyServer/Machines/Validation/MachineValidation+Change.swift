internal import CoveyModel
internal import CoveyStore

extension MachineValidation {
    private static let longestDescription = 1024

    /// Whether a change's values can be a machine's, as far as that can be told without the machine.
    /// Errors: ``ErrorCode/invalid`` naming the field; ``ErrorCode/exhausted`` for more memory than the host has.
    func check(_ change: MachineChange) throws(CoveyError) {
        if let cpus = change.cpus { try check(cpus: cpus) }
        if let memory = change.memory { try check(memory: memory) }
        if let disk = change.disk { try check(disk: disk) }
        if let networks = change.networks { try check(networks: networks) }
        if let limit = change.stopTimeout { try check(stopTimeout: limit.wholeMilliseconds) }
        try check(volumes: change.attach, scratch: nil)
        try check(labels: change.labels)
        try check(environment: change.environment)
        try check(description: change.description)
    }

    /// Whether a text can be said of a machine.
    func check(description: String?) throws(CoveyError) {
        guard let description else { return }
        let isPlain = description.unicodeScalars.allSatisfy { $0.value >= 32 && $0.value != 127 || $0 == "\n" }
        guard description.utf8.count <= MachineValidation.longestDescription, isPlain else {
            throw CoveyError(
                .invalid,
                "the description is longer than \(MachineValidation.longestDescription) bytes or contains "
                    + "control characters", remedy: "use a short plain text")
        }
    }
}
