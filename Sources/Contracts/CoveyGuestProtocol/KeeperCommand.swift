package import CoveyModel

/// What the host has the keeper of a shared kernel do. The keeper is an agent without a workload, and each command is one
/// of its execs, which reads the command from its standard input. All but ``start(_:)`` are idempotent.
package enum KeeperCommand: Hashable, Sendable {
    /// Finds the devices on the bridges in these hot-plug slots.
    case scan(slots: [Int])
    /// Starts a member's agent.
    case start(GuestMember)
    /// Returns when a member has no process left.
    case wait(String)
    /// Ends a member's processes, and waits for that.
    case kill(String)
    case freeze(String, Bool)
    /// Moves interfaces into a member's network namespace.
    case connect(String, [MACAddress])
    /// Lets go of devices: disks by their serials, the first member's interfaces, and devices on bridges.
    case release(disks: [String], interfaces: [MACAddress], places: [Place])
    /// Turns off the bridges' slots, and ends the keeper, so that the first member has an ordinary VM again.
    case end(slots: [Int])
    /// Prints how many bytes of shared memory former members have left, such as files in a tmpfs.
    case measureLeftover

    /// Where a device is plugged in.
    package struct Place: Hashable, Sendable {
        /// The hot-plug slot of its bridge.
        package let slot: Int
        /// Its PCI device number.
        package let number: Int

        package init(slot: Int, number: Int) {
            self.slot = slot
            self.number = number
        }
    }

    /// Makes the agent's binary run a command.
    package static let argument = "--keeper-command"
    /// Precedes a member's name and the arguments of a copy, which the keeper then runs on that member's files.
    package static let within = "within"
    /// The name of the keeper's channel.
    package static let channel = "covey.keeper"

    package var encoded: [UInt8] {
        var out = FieldWriter()
        switch self {
        case .scan(let slots):
            out.put(1, "scan")
            out.put(3, slots.map(UInt8.init(clamping:)))
        case .start(let member):
            out.put(1, "start")
            out.put(4) { member.encode(&$0) }
        case .wait(let name):
            out.put(1, "wait")
            out.put(2, name)
        case .kill(let name):
            out.put(1, "kill")
            out.put(2, name)
        case .freeze(let name, let isFrozen):
            out.put(1, isFrozen ? "freeze" : "thaw")
            out.put(2, name)
        case .connect(let name, let interfaces):
            out.put(1, "connect")
            out.put(2, name)
            for mac in interfaces { out.put(5, mac.bytes) }
        case .release(let disks, let interfaces, let places):
            out.put(1, "release")
            for mac in interfaces { out.put(5, mac.bytes) }
            for disk in disks { out.put(6, disk) }
            out.put(3, places.map { UInt8(clamping: $0.slot) })
            out.put(7, places.map { UInt8(clamping: $0.number) })
        case .end(let slots):
            out.put(1, "end")
            out.put(3, slots.map(UInt8.init(clamping:)))
        case .measureLeftover: out.put(1, "leftover")
        }
        return out.bytes
    }

    package init(_ bytes: [UInt8]) throws(FrameFault) {
        let fields = try FieldReader(bytes)
        let slots = (fields.bytes(3) ?? []).map { Int($0) }
        switch try fields.required(1) {
        case "scan": self = .scan(slots: slots)
        case "start": self = .start(try GuestMember(fields.requiredMessage(4)))
        case "wait": self = .wait(try fields.required(2))
        case "kill": self = .kill(try fields.required(2))
        case "freeze": self = .freeze(try fields.required(2), true)
        case "thaw": self = .freeze(try fields.required(2), false)
        case "connect": self = .connect(try fields.required(2), fields.macs(5))
        case "release":
            let places = zip(slots, fields.bytes(7) ?? []).map { Place(slot: $0, number: Int($1)) }
            self = .release(disks: fields.texts(6), interfaces: fields.macs(5), places: places)
        case "end": self = .end(slots: slots)
        case "leftover": self = .measureLeftover
        case let other: throw FrameFault("the keeper has no command \(other)")
        }
    }
}
