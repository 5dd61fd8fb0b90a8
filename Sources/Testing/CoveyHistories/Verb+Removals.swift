internal import CoveyModel

extension Verb {
    /// What removes or overwrites data, on a disk that may have no room for the trash, and what brings it back.
    static let removals: [Verb] = [
        Verb("vm prune", 2) { draw in
            let stopped = draw.records.machines.filter { $0.status.phase != .running }.map(\.metadata.name)
            try draw.require(!stopped.isEmpty && draw.records.machines.allSatisfy { $0.spec.role == .ordinary })
            return try draw.covey("vm prune -f", .prunes(among: draw.records.machines.map(\.metadata.name)))
        },
        Verb("image prune", 1, "Images/Prune") { try $0.covey("image prune -f --all") },
        Verb("image tag --force", 2, "Images/Tag") { draw in
            let source = try draw.image()
            let name = try draw.image()
            try draw.require(source != name)
            return try draw.covey("image tag --force \(source) \(name)", .overwrites(name, with: source))
        },
        Verb("volume protect", 2, "Volumes/Protect") { draw in
            let isOn = draw.chance(65)
            let name = try draw.volume().metadata.name
            return try draw.covey("volume protect \(name) \(isOn ? "" : "--off")", .protects(isOn))
        },
        Verb("volume unprotect", 2, "Volumes/Unprotect") { draw in
            let name = try draw.volume(where: \.spec.attachments.isEmpty).metadata.name
            return try draw.covey("volume unprotect \(name) --replica --backups", .unprotects)
        },
        Verb("back up a volume", 8, essential: true) { draw in
            try draw.require(draw.materials.isSimulated && !draw.hasVolumeBackup)
            let writers = draw.records.machines.filter { !$0.spec.writableVolumes.isEmpty && $0.hasOwnDisk }
            let step = try draw.covey("backup create \(try draw.pick(writers.map(\.metadata.name).sorted()))")
            draw.hasVolumeBackup = true
            return step
        },
        Verb("backup restore over a volume", 7, "Backups/RestoreVolumes", essential: true) { draw in
            try draw.require(draw.hasVolumeBackup)
            var step = try draw.step(.restoreVolumes(choice: try draw.choice(), discards: draw.chance(15)))
            step.crowdsDisks = draw.chance(40)
            return step
        },
        Verb("backup store rm", 1, "Backups/RemoveStore") { draw in
            try draw.require(draw.hasVolumeBackup)
            return try draw.step(.removeStore)
        },
        Verb("nearly fill the disk", 3) { draw in
            try draw.require(draw.materials.isSimulated)
            return try draw.fault(.event(.crowdDisk))
        },
        Verb("trash restore", 12, essential: true) { draw in
            try draw.require(draw.records.machines.count < 6 && draw.records.volumes.count < 6)
            let host = try draw.pick(draw.trashHosts)
            return Step(host: host, action: .takeFromTrash(choice: try draw.choice(), as: draw.name("back")))
        },
        Verb("trash purge", 2) { draw in
            Step(host: try draw.pick(draw.trashHosts), action: .takeFromTrash(choice: try draw.choice(), as: nil))
        },
        Verb("tenant rm", 1, "Tenants/Create", "Tenants/Delete") { draw in
            try draw.require(draw.materials.isSimulated)
            return try draw.step(.removeTenant(draw.name("tenant")))
        },
        Verb("operation cancel", 15, "Operations/Cancel") { draw in
            _ = try draw.machine { $0.pendingMigration != nil }
            return try draw.step(.cancelOperation(choice: try draw.choice()))
        },
        Verb("pool set", 3, "Pools/Resize") { draw in
            try draw.covey(
                "pool set \(try draw.pick(draw.records.pools).metadata.name) --size \(try draw.pick([0, 1]))")
        },
    ]

    /// A task's disk is scratch, and the volume that it reads is not.
    static let tasks: [Verb] = [
        Verb("task run", 2, "Tasks/Submit") { draw in
            try draw.require(draw.materials.isSimulated && draw.records.tasks.isEmpty)
            let volume = try? draw.volume(where: \.spec.attachments.isEmpty).metadata.name
            return try draw.covey(
                "task run -d --name \(draw.name("task")) -m \(memory) --disk \(draw.materials.diskMebibytes * 2)M "
                    + "\(volume.map { "--volume \($0):/data:ro" } ?? "") \(try draw.image()) sleep 1000")
        },
        Verb("task cancel", 3, "Tasks/Cancel") { try $0.covey("task cancel \(try $0.pick($0.records.tasks))") },
        Verb("task retry", 2, "Tasks/Retry") { try $0.covey("task retry \(try $0.pick($0.records.tasks))") },
        Verb("task rm", 3, "Tasks/Delete") { try $0.covey("task rm -f \(try $0.pick($0.records.tasks))") },
    ]

    static let secrets: [Verb] = [
        Verb("secret create", 1, "Secrets/Create") { draw in
            try draw.require(draw.materials.isSimulated && draw.records.secrets.isEmpty)
            let name = draw.name("secret")
            return try draw.step(.feed(draw.name("value"), ["secret", "create", name], .creates(name, copying: nil)))
        },
        Verb("secret set", 1, "Secrets/Update") { draw in
            let name = try draw.pick(draw.records.secrets)
            return try draw.step(.feed(draw.name("value"), ["secret", "set", name], .overwrites(name, with: name)))
        },
        Verb("secret rm", 1, "Secrets/Delete") { draw in
            let name = try draw.pick(draw.records.secrets)
            return try draw.covey("secret rm \(name)", .deletes(name))
        },
    ]
}
