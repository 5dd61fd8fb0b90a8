internal import CoveyModel

extension Verb {
    /// Backups must end, leave no file behind, and disturb nothing that runs beside them.
    static let backups: [Verb] = [
        Verb("backup create", 3, "Backups/AddStore", "Backups/Create") { draw in
            try draw.require(draw.materials.isSimulated)
            let line = "backup create \(try draw.machine().metadata.name)"
            return draw.chance(50) ? try draw.launch(line) : try draw.covey(line)
        },
        Verb("backup schedule", 8, "Backups/Schedule") { draw in
            try draw.require(draw.materials.isSimulated && draw.records.machines.allSatisfy { $0.spec.backups == nil })
            let needsVolume = draw.chance(85)
            let machines = draw.records.machines.filter { !needsVolume || !$0.spec.writableVolumes.isEmpty }
            let name = try draw.pick(machines.map(\.metadata.name).sorted())
            return try draw.covey("backup schedule \(name) --every 2m --keep \(BackupCheck.keep)")
        },
        Verb("backup schedule of a service", 4, "Backups/ScheduleService") { draw in
            try draw.require(draw.materials.isSimulated && draw.records.machines.allSatisfy { $0.spec.backups == nil })
            let name = try draw.pick(draw.records.services).metadata.name
            return try draw.covey("backup schedule \(name) --every 2m --keep \(BackupCheck.keep)")
        },
        Verb("backup rm", 4, "Backups/Delete") { draw in
            try draw.covey("backup rm \(try draw.backupID())")
        },
        Verb("backup restore", 2, "Backups/Restore") { draw in
            let id = try draw.backupID()
            try draw.require(draw.records.volumes.count < 4)
            return try draw.covey("backup restore \(id) --as \(try draw.newMachine())")
        },
        Verb("backup store add --replace", 3) { draw in
            _ = try draw.backupID()
            return try draw.step(.addStore(draw.name("store")))
        },
        Verb("wait for a backup", 3) { draw in
            try draw.require(draw.records.machines.contains { $0.spec.backups != nil })
            return try draw.step(.wait(seconds: 130))
        },
    ]
}

extension Draw {
    /// The newest backup of some VM.
    fileprivate mutating func backupID() throws -> BackupID {
        try pick(records.machines.compactMap(\.status.backup?.lastBackup).sorted())
    }
}
