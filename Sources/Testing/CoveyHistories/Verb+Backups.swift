internal import CoveyModel

extension Verb {
    /// Backups must end, leave no file behind, and disturb nothing that runs beside them.
    static let backups: [Verb] = [
        Verb("backup create", 3, "Backups/AddStore", "Backups/Create") { draw in
            try draw.require(draw.materials.isSimulated)
            let line = "backup create \(try draw.machine().metadata.name)"
            return draw.chance(50) ? try draw.launch(line) : try draw.covey(line)
        },
        Verb("backup schedule", 1, "Backups/Schedule") { draw in
            try draw.require(draw.materials.isSimulated && draw.records.machines.allSatisfy { $0.spec.backups == nil })
            return try draw.covey("backup schedule \(try draw.machine().metadata.name) --every 2m --keep 1")
        },
    ]
}
