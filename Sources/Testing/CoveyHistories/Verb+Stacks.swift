internal import CoveyModel

extension Verb {
    /// A copy of a stack has its original's data or does not exist, and a sleep loses nothing.
    static let stacks: [Verb] = [
        Verb("vm set --label", 4) { draw in
            try draw.require(draw.materials.isSimulated)
            let machine = try draw.machine { $0.spec.role == .ordinary && $0.metadata.labels.stackName == nil }
            return try draw.covey("vm set \(machine.metadata.name) --label covey.stack=shop")
        },
        Verb("stack fork", 12, "Stacks/Fork") { draw in
            try draw.require(draw.records.machines.count < 6 && draw.records.volumes.count < 5)
            let stack = try draw.stack()
            let copy = draw.name("copy")
            return try draw.covey("stack fork \(stack) --as \(copy)", .forksStack(stack, as: copy))
        },
        Verb("stack rm", 4, "Stacks/Delete") { draw in
            let stack = try draw.stack()
            return try draw.covey("stack rm \(stack) --volumes", .removesStack(stack))
        },
        Verb("stack set --idle", 4, "Stacks/Update") { draw in
            try draw.covey("stack set \(try draw.stack()) --idle \(try draw.pick(["20s", "2m", "none"]))")
        },
    ]
}

extension Draw {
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
