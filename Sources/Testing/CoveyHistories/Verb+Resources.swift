internal import CoveyModel

extension Verb {
    /// The memory of every VM.
    static let memory = ByteCount.mebibytes(128)

    static let machines: [Verb] = [
        Verb("vm create", 10, "VirtualMachines/Create", essential: true) { draw in
            let (name, image) = (try draw.newMachine(), try draw.image())
            var options = try draw.pick([
                "", "--restart always", "--ha", "--ha --replicate 5s", "--ha --replicate 1h", "--ha --replicate 1h",
            ])
            if draw.chance(60), let volume = try? draw.volume(where: { $0.spec.attachments.allSatisfy(\.readOnly) }) {
                let mode = !volume.spec.attachments.isEmpty || draw.chance(25) ? ":ro" : ""
                options += " --volume \(volume.metadata.name):/\(volume.metadata.name)\(mode)"
            }
            return try draw.covey(
                "vm create --name \(name) -m \(memory) --disk \(draw.materials.diskMebibytes * 2)M \(options) \(image)",
                .creates(name, copying: image))
        },
        Verb("write", 22, essential: true) { draw in
            let machine = try draw.machine(.running)
            let readOnly = machine.spec.volumes.filter(\.readOnly).map(\.volume)
            let disk = try draw.pick(Set(draw.records.disks(of: machine).values).subtracting(readOnly).sorted())
            return try draw.step(
                .write(marker: draw.name(HostFiles.markerPrefix), disk: disk, vm: machine.metadata.name))
        },
        Verb(vm: "start", 8, "Start", when: .stopped, .failed),
        Verb(vm: "stop", 4, "Stop", when: .running, .paused),
        Verb(vm: "kill", 1, "Kill", when: .running, .paused),
        Verb(vm: "restart", 1, "Restart", when: .running),
        Verb(vm: "pause", 1, "Pause", when: .running),
        Verb(vm: "suspend", 3, "Suspend", when: .running, .paused),
        Verb("vm resume", 6, "VirtualMachines/Resume", essential: true) { draw in
            try draw.covey(
                "vm resume \(try draw.machine { $0.status.phase == .paused || $0.status.isKept }.metadata.name)")
        },
        Verb("vm rm", 2, "VirtualMachines/Delete") { draw in
            let name = try draw.machine().metadata.name
            return try draw.covey("vm rm -f \(name) \(draw.purge())", .deletes(name))
        },
        Verb("vm set --disk", 2, "VirtualMachines/Update") { draw in
            let machine = try draw.machine()
            let size = (machine.spec.disk?.bytes ?? 0) >> 20 + Int64(draw.materials.diskMebibytes)
            return try draw.covey("vm set \(machine.metadata.name) --disk \(size)M")
        },
        Verb("vm set --ha", 2) { draw in
            let options = try draw.pick(["--ha --replicate 5s", "--ha --replicate 1h", "--no-ha"])
            return try draw.covey("vm set \(try draw.machine().metadata.name) \(options)")
        },
        Verb("vm migrate", 7, "VirtualMachines/Migrate") { draw in
            let machine = try draw.machine()
            let (target, mode) = (try draw.target(for: machine), try draw.pick(modes))
            return try draw.covey("vm migrate \(machine.metadata.name) --to \(target) --mode \(mode)")
        },
    ]

    static let modes = ["auto", "auto", "suspend", "cold"]

    static let copies: [Verb] = [
        Verb("fork", 3, "VirtualMachines/Fork") { draw in
            let (source, name) = (try draw.machine(.running) { $0.spec.volumes.isEmpty }, try draw.newMachine())
            let away = draw.chance(30) ? "--node \(try draw.target(for: source))" : ""
            return try draw.covey(
                "fork \(source.metadata.name) --name \(name) \(away)", .creates(name, copying: source.metadata.name))
        },
        Verb("vm clone", 8, "VirtualMachines/Clone") { draw in
            let (source, name) = (try draw.machine(.stopped).metadata.name, try draw.newMachine())
            return try draw.covey("vm clone --without-volumes \(source) \(name)", .creates(name, copying: source))
        },
        Verb("snapshot create", 5, "Snapshots/Create") { draw in
            try draw.require(draw.records.snapshots.count < 3)
            let (source, name) = (try draw.machine(.running, .stopped).metadata.name, draw.name("snap"))
            return try draw.covey("snapshot create \(source) \(name)", .creates(name, copying: source))
        },
        Verb("snapshot restore --as", 3, "Snapshots/Restore", "Snapshots/Replicate") { draw in
            let (snapshot, name) = (try draw.snapshot().metadata.name, try draw.newMachine())
            let away = draw.chance(40) ? "--node \(try draw.member())" : ""
            return try draw.covey(
                "snapshot restore \(snapshot) --as \(name) \(away)", .creates(name, copying: snapshot))
        },
        Verb("snapshot restore", 20) { draw in
            let snapshot = try draw.snapshot()
            try draw.require(
                draw.records.machine(snapshot.spec.machine.name)?.status.phase == .stopped || draw.chance(5))
            let name = snapshot.metadata.name
            var step = try draw.covey(
                "snapshot restore --force \(name) \(draw.chance(10) ? "--discard" : "")",
                .reverts(snapshot.spec.machine.name, to: name))
            step.crowdsDisks = draw.materials.isSimulated && draw.chance(20)
            return step
        },
        Verb("snapshot rm", 2, "Snapshots/Delete") { draw in
            let name = try draw.snapshot().metadata.name
            return try draw.covey("snapshot rm \(name) \(draw.purge())", .deletes(name))
        },
    ]

    static let volumes: [Verb] = [
        Verb("volume create", 6, "Volumes/Create", essential: true) { draw in
            try draw.require(draw.records.volumes.count < 3)
            let name = draw.name("vol")
            return try draw.covey(
                "volume create \(name) --size \(draw.materials.diskMebibytes)M", .creates(name, copying: nil))
        },
        Verb("volume attach", 5, "Volumes/Attach") { draw in
            let volume = try draw.volume { $0.spec.attachments.isEmpty }
            let (name, machine) = (volume.metadata.name, try draw.machine { $0.status.node == volume.status.node })
            return try draw.covey("volume attach \(name) \(machine.metadata.name):/\(name)")
        },
        Verb("volume detach", 2, "Volumes/Detach") { draw in
            let machine = try draw.machine { !$0.spec.volumes.isEmpty }
            return try draw.covey(
                "volume detach \(try draw.pick(machine.spec.volumes).volume) \(machine.metadata.name)")
        },
        Verb("volume resize", 10, "Volumes/Resize") { draw in
            let mayBeUnused = draw.chance(15)
            let volume = try draw.volume { mayBeUnused || !$0.spec.attachments.isEmpty }
            let size = volume.spec.size.bytes >> 20 + Int64(draw.materials.diskMebibytes)
            return try draw.covey("volume resize \(volume.metadata.name) --size \(size)M")
        },
        Verb("volume snapshot", 2, "Volumes/Snapshot") { draw in
            try draw.require(draw.records.volumes.count < 4)
            let source = try draw.volume().metadata.name
            let name = draw.name("vol")
            return try draw.covey("volume snapshot \(source) \(name)", .creates(name, copying: source))
        },
        Verb("volume rm", 3, "Volumes/Delete") { draw in
            let name = try draw.volume { $0.spec.attachments.isEmpty }.metadata.name
            var step = try draw.covey("volume rm \(name) \(draw.purge())", .deletes(name))
            step.crowdsDisks = draw.materials.isSimulated && draw.chance(20)
            return step
        },
    ]

    static let artifacts: [Verb] = [
        Verb("image register", 2, "Images/Register") { draw in
            try draw.require(draw.records.images.count < 3)
            let name = draw.name("img")
            return try draw.covey(
                "image register \(name) \(draw.materials.image)", .creates(name, copying: nil))
        },
        Verb("image promote", 8, "Images/Promote") { draw in
            try draw.require(draw.records.images.count < 4)
            let (source, name) = (try draw.machine(.stopped).metadata.name, draw.name("img"))
            return try draw.covey("image promote \(source) \(name)", .creates(name, copying: source))
        },
        Verb("image rm", 3, "Images/Delete") { draw in
            try draw.require(draw.records.images.count > 1)
            let name = try draw.image()
            return try draw.covey("image rm \(name)", .deletes(name))
        },
        Verb("kernel import", 1, "Kernels/ImportKernel") { draw in
            try draw.require(draw.records.kernels.count < 2)
            let name = draw.name("kernel")
            return try draw.covey("kernel import \(draw.materials.kernel) --name \(name)", .creates(name, copying: nil))
        },
        Verb("kernel rm", 3, "Kernels/Delete") { draw in
            let name = try draw.pick(draw.records.kernels.filter { !$0.spec.isDefault }.map(\.metadata.name).sorted())
            return try draw.covey("kernel rm \(name)", .deletes(name))
        },
    ]
}
