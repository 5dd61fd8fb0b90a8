internal import ArgumentParser

extension ExecCommand {
    /// The command of a ``PlainLine``; nil for any other line, also a wrong one.
    static func plain(_ arguments: [String]) -> ExecCommand? {
        let flags = ["-d", "--detach", "-i", "--interactive", "-t", "--tty"]
        guard arguments.first == "exec", let line = PlainLine(arguments.dropFirst(), flags: flags),
            let machine = line.target, line.hasTerminator || !["ls", "kill"].contains(machine)
        else { return nil }
        var environment = EnvironmentOptions()
        (environment.env, environment.envFile) = ([], [])
        var exec = ExecCommand()
        (exec.global, exec.vm, exec.command, exec.detachKeys) = (line.global, machine, line.command, .usual)
        (exec.detach, exec.interactive, exec.tty) = (false, false, false)
        (exec.user, exec.workdir, exec.signal, exec.listed) = (nil, nil, nil, nil)
        for (name, value) in line.options {
            switch name {
            case "-d", "--detach": exec.detach = true
            case "-i", "--interactive": exec.interactive = true
            case "-t", "--tty": exec.tty = true
            case "-u", "--user": exec.user = value
            case "-w", "--workdir": exec.workdir = value
            case "-e", "--env":
                guard let entry = EnvironmentEntry(argument: value) else { return nil }
                environment.env.append(entry)
            default: return nil
            }
        }
        exec.environment = environment
        do { try exec.validate() } catch { return nil }
        return exec
    }
}
