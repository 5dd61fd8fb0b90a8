internal import CoveyModel

extension Verb {
    /// A copy of a stack has its original's data or does not exist, and a sleep loses nothing.
    static let stacks: [Verb] = [
        Verb("vm set --label", 4) { draw in
            try draw.require(draw.materials.isSimulated)
            let machine = try draw.machine { $0.spec.role == .ordinary && $0.metadata.labels.stackName == nil }
            return try draw.covey("vm set \(machine.metadata.name) --label covey.stack=shop")
        },
        Verb("stack fork", 10, "Stacks/Fork", essential: true) { draw in
            try draw.require(draw.records.machines.count < 6 && draw.records.volumes.count < 5)
            let stack = try draw.stack()
            let copy = draw.name("copy")
            let ttl = try draw.pick(["", "--ttl 30s", "--ttl 2m"])
            return try draw.covey("stack fork \(stack) --as \(copy) \(ttl)", .forksStack(stack, as: copy))
        },
        Verb("stack rm", 2, "Stacks/Delete") { draw in
            let stack = try draw.stack()
            return try draw.covey("stack rm \(stack) --volumes \(draw.purge())", .removesStack(stack))
        },
        Verb("stack set --ttl", 4) { draw in
            let copy = try draw.pick(
                draw.records.stackRecords.filter { $0.spec.fork != nil }.map(\.metadata.name).sorted())
            return try draw.covey("stack set \(copy) --ttl \(try draw.pick(["5s", "30s", "none"]))")
        },
        Verb("wait for a copy's TTL", 4, essential: true) { draw in
            try draw.require(!draw.records.expiring.isEmpty)
            var step = try draw.step(.wait(seconds: 35))
            step.crowdsDisks = draw.chance(20)
            return step
        },
        Verb("apply a new stack file", 7, "Stacks/Declare", essential: true) { draw in
            try draw.require(draw.materials.isSimulated && draw.presentFile == nil)
            let file = try draw.newFile()
            draw.stackFile = file
            return try draw.step(.apply(file))
        },
        Verb("edit a stack file", 5) { draw in
            guard var file = draw.presentFile else { throw Draw.Inapplicable() }
            if draw.chance(40) { file.content = draw.chance(80) ? (file.content ?? "") + "x" : nil }
            if draw.chance(40) { file.variable = draw.chance(60) ? draw.name("mode") : nil }
            if draw.chance(40) { file.label = draw.chance(60) ? draw.name("tier") : nil }
            if draw.chance(30) { file.restarts.toggle() }
            if file.foreign.map({ draw.records.names.contains($0.name) }) == false { file.foreign = nil }
            draw.stackFile = file
            return try draw.step(.apply(file))
        },
        Verb("use a stack's volume from outside", 4) { draw in
            try draw.require(!draw.records.services.contains { $0.metadata.name.hasPrefix("keeper") })
            let volume = try draw.volume { $0.metadata.labels.stackName != nil && $0.spec.attachments.isEmpty }
            return try draw.covey(
                "service create -d --name \(draw.name("keeper")) --replicas 0 -m \(memory) "
                    + "--disk \(draw.materials.diskMebibytes * 2)M --volume \(volume.metadata.name):/data \(try draw.image())"
            )
        },
        Verb("backup create --stack", 3, "Backups/CreateStack", essential: true) { draw in
            let stack: String = try draw.stackToSave()
            return try draw.step(.backUpStack(stack))
        },
        Verb("backup schedule --stack", 3, "Backups/ScheduleStack") { draw in
            try draw.require(draw.records.stackRecords.allSatisfy { $0.spec.backups == nil })
            let stack: String = try draw.stackToSave()
            return try draw.covey("backup schedule --stack \(stack) --every 2m --keep \(BackupCheck.keep)")
        },
        Verb("wait for a stack's backup", 2, essential: true) { draw in
            try draw.require(draw.records.stackRecords.contains { $0.spec.backups != nil })
            return try draw.step(.wait(seconds: 130))
        },
        Verb("backup restore --stack", 3, "Backups/RestoreStack") { draw in
            try draw.require(draw.records.machines.count < 6 && draw.records.volumes.count < 5)
            let stack: String = try draw.pick(draw.savedStacks.sorted())
            let copy: String = draw.name("second")
            return try draw.step(.restoreStack(stack, .copying(copy)))
        },
        Verb("backup restore --stack --replace", 3) { draw in
            let stack: String = try draw.pick(draw.savedStacks.sorted())
            return try draw.step(.restoreStack(stack, .replacing))
        },
        Verb("backup restore --stack --keep-existing", 4) { draw in
            let stack: String = try draw.pick(draw.savedStacks.sorted())
            let record: StackRecord? = draw.records.stackRecords.first { $0.metadata.name == stack }
            let hasLoss: Bool = record?.status.lost.isEmpty != true
            try draw.require(draw.chance(hasLoss ? 100 : 30))
            return try draw.step(.restoreStack(stack, .keepingExisting))
        },
        Verb("backup restore --stack on a second cluster", 3) { draw in
            try draw.require(!draw.hasUsedSecondCluster)
            let stack: String = try draw.pick(draw.savedStacks.sorted())
            let step: Step = try draw.step(.restoreElsewhere(stack))
            draw.hasUsedSecondCluster = true
            return step
        },
        Verb("stack set --idle", 2, "Stacks/Update") { draw in
            try draw.covey("stack set \(try draw.stack()) --idle \(try draw.pick(["20s", "2m", "none"]))")
        },
    ]
}

extension Draw {
    fileprivate var presentFile: StackFile? { stackFile.flatMap { records.names.contains($0.volume) ? $0 : nil } }

    fileprivate mutating func newFile() throws -> StackFile {
        try require(records.machines.count < 5 && records.volumes.count < 4)
        var file = StackFile(stack: name("site"), image: try image(), materials: materials)
        if chance(60) { file.content = "x" }
        if chance(60) { file.variable = name("mode") }
        file.restarts = chance(50)
        if chance(40), let volume = try? volume(where: \.metadata.labels.isEmpty) {
            file.foreign = (volume.metadata.name, volume.spec.size.bytes >> 20)
        }
        return file
    }

    fileprivate mutating func stackToSave() throws -> String {
        try require(materials.isSimulated)
        let name: String = try stack()
        savedStacks.insert(name)
        return name
    }

    fileprivate mutating func stack() throws -> String {
        try pick(records.stacks.filter { $0.kind == .stack && $0.services.isEmpty }.map(\.name))
    }
}

extension Records {
    var stacks: [StackMembers] {
        StackMembers.all(machines: machines, services: services, volumes: volumes, networks: [], records: [])
    }

    /// The names that a fork gives the VMs and volumes of a stack, by their own.
    func names(ofStack name: String, as copy: String) -> [String: String] {
        guard let stack = stacks.first(where: { $0.name == name }) else { return [:] }
        let names = StackNames(of: name, services: [], as: copy)
        let originals = stack.machines.map(\.metadata.name) + stack.volumes.map(\.metadata.name)
        return Dictionary(originals.map { ($0, names.name($0)) }) { first, _ in first }
    }
}
