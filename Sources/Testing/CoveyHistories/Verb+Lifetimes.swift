internal import CoveyModel

extension Verb {
    /// What deletes or reassigns data by itself, and the commands that call that off.
    static let lifetimes: [Verb] = [
        Verb("run --rm", 2) { draw in
            let name = try draw.newMachine()
            let image = try draw.image()
            let volume = draw.materials.isSimulated && draw.chance(50) ? "--volume /scratch" : ""
            return try draw.covey(
                "run -d --rm --name \(name) -m \(memory) --disk \(draw.materials.diskMebibytes * 2)M \(volume) \(image)",
                .createsExpendable(name, copying: image))
        },
        Verb("vm set --ttl", 4) { draw in
            let name = try draw.machine { $0.spec.expiresAt == nil && !$0.spec.protected }.metadata.name
            return try draw.covey("vm set \(name) --ttl \(try draw.pick(["30s", "2m", "5m"]))", .exposes(name))
        },
        Verb("vm set --ttl none", 8, essential: true) { draw in
            try draw.covey("vm set \(try draw.machine { $0.spec.expiresAt != nil }.metadata.name) --ttl none")
        },
        Verb("vm protect", 5) { draw in
            let expendable = draw.records.expendable
            let machine = try draw.machine { expendable.contains($0.metadata.name) && $0.spec.pool == nil }
            return try draw.covey("vm protect \(machine.metadata.name)")
        },
        Verb("vm protect --off", 1) { draw in
            let name = try draw.machine(where: \.spec.protected).metadata.name
            return try draw.covey("vm protect --off \(name)", .exposes(name))
        },
        Verb("snapshot schedule", 2, "Snapshots/Schedule") { draw in
            try draw.require(draw.records.machines.allSatisfy { $0.spec.snapshots == nil })
            let name = try draw.machine(.running).metadata.name
            return try draw.covey("snapshot schedule \(name) --every 1m --keep 1", .exposes(name))
        },
        Verb("snapshot schedule --off", 6, essential: true) { draw in
            try draw.covey("snapshot schedule \(try draw.machine { $0.spec.snapshots != nil }.metadata.name) --off")
        },
        Verb("pool create", 5, "Pools/Create") { draw in
            try draw.require(draw.records.pools.isEmpty)
            return try draw.covey(
                "pool create \(draw.name("pool")) --from \(try draw.snapshot().metadata.name) --size 1")
        },
        Verb("run --pool", 8, "Pools/Take", essential: true) { draw in
            let pool = try draw.pick(draw.records.pools)
            let snapshot = try draw.pick(draw.records.snapshots.filter { $0.metadata.id == pool.spec.snapshot })
            let name = try draw.newMachine()
            return try draw.covey(
                "run -d --pool \(pool.metadata.name) --name \(name)", .creates(name, copying: snapshot.metadata.name))
        },
        Verb("pool rm", 3, "Pools/Delete", essential: true) { draw in
            try draw.covey("pool rm \(try draw.pick(draw.records.pools).metadata.name)")
        },
    ]
}
