internal import CoveyModel

extension Verb {
    /// They do not wait, so a rollout runs beside the next steps.
    static let services: [Verb] = [
        Verb("service create", 8, "Services/Create") { draw in
            try draw.require(draw.records.services.allSatisfy { $0.metadata.name.hasPrefix("keeper") })
            let name = draw.name("svc")
            let hasData = draw.materials.isSimulated && draw.chance(50)
            let data =
                hasData
                ? "--volume data:/data \(try draw.pick(["", "--ha --replicate 1h", "--ha --replicate 5s"]))" : ""
            return try draw.covey(
                "service create -d --name \(name) --replicas 2 --min-ready 4s --progress-deadline 40s -m \(memory) "
                    + "--disk \(draw.materials.diskMebibytes * 2)M \(data) \(try draw.image())",
                hasData ? .creates("\(name)-data-1", copying: nil) : .nothing)
        },
        Verb("service update", 8, "Services/Update", essential: true) { draw in
            let changes = [
                "--force", "--image \(try draw.image())", "--kernel \(try draw.kernel())",
                "--replicas \(try draw.pick([1, 2, 3]))",
            ]
            return try draw.covey("service update -d \(try draw.service()) \(try draw.pick(changes))")
        },
        Verb("service scale", 4) {
            try $0.covey("service update -d \(try $0.service()) --replicas \(try $0.pick([0, 1, 2]))")
        },
        Verb("service rollback", 3, "Services/Rollback") { try $0.covey("service rollback -d \(try $0.service())") },
        Verb("service rm", 1, "Services/Delete") { try $0.covey("service rm -d \(try $0.service())") },
        Verb("write to a replica", 10, essential: true) { draw in
            let replicas = draw.records.machines.filter { $0.spec.service?.slot == 1 && $0.status.phase == .running }
            let machine = try draw.pick(replicas)
            let disk = try draw.pick(machine.spec.volumes).volume
            return try draw.step(
                .write(marker: draw.name(HostFiles.markerPrefix), disk: disk, vm: machine.metadata.name))
        },
        Verb("cluster rebalance", 3, "Nodes/Rebalance") { try $0.covey("cluster rebalance") },
        Verb("vm set --kernel", 4) { draw in
            try draw.require(draw.records.kernels.count > 1)
            return try draw.covey("vm set \(try draw.machine().metadata.name) --kernel \(try draw.kernel())")
        },
    ]
}

extension Draw {
    fileprivate mutating func service() throws -> String { try pick(records.services).metadata.name }

    fileprivate mutating func kernel() throws -> String { try pick(records.kernels.map(\.metadata.name).sorted()) }
}
