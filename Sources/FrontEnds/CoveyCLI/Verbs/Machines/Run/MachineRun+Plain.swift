internal import ArgumentParser
internal import CoveyModel

extension MachineRun {
    /// The run of a ``PlainLine`` with only the most used options; nil for any other line, also a wrong one.
    static func plain(_ arguments: [String]) -> MachineRun? {
        let flags = ["--rm", "--cold", "-d", "--detach", "-i", "--interactive", "-t", "--tty"]
        guard arguments.first == "run", let line = PlainLine(arguments.dropFirst(), flags: flags),
            !line.hasOptionAfterTarget
        else { return nil }
        var process = CommandOptions()
        process.entrypoint = nil
        process.keepEntrypoint = !line.hasTerminator && !line.command.isEmpty
        var run = MachineRun(
            request: MachineRequest(image: line.target ?? ""), process: process, global: line.global,
            command: line.command)
        guard line.options.allSatisfy({ run.apply($0.name, $0.value) }) else { return nil }
        return (line.target == nil) == (run.pool == nil) ? nil : run
    }

    /// Returns false for another option, or for a value that is not valid.
    private mutating func apply(_ option: String, _ value: String) -> Bool {
        func read<Value>(_ parsed: Value?, _ use: (Value) -> Void) -> Bool { parsed.map(use) != nil }
        switch option {
        case "--rm": request.removeWhenStopped = true
        case "--cold": request.cold = true
        case "-d", "--detach": detach = true
        case "-i", "--interactive": interactive = true
        case "-t", "--tty": tty = true
        case "--name": request.name = value
        case "--pool": pool = value
        case "--driver": return read(DriverChoice(rawValue: value)) { request.driver = $0 }
        case "--cpus": return read(Int(value)) { request.cpus = $0 }
        case "-m", "--memory": return read(ByteCount(argument: value)) { request.memory = $0 }
        case "--wait": return read(CreateGoal(rawValue: value)) { wait = $0 }
        case "--ttl": return read(TimeOrNone(argument: value)) { request.ttl = $0.duration }
        case "--egress": return read(EgressPolicy(argument: value)) { request.egress = $0 }
        case "-p", "--publish": return read(PublishArgument(argument: value)) { request.ports += $0.ports }
        case "-l", "--label": return read(KeyValue(argument: value)) { request.labels[$0.key] = $0.value }
        case "-e", "--env":
            return read(EnvironmentEntry(argument: value)) {
                request.environment.merge(EnvironmentEntry.variables([$0])) { $1 }
            }
        default: return false
        }
        return true
    }
}
