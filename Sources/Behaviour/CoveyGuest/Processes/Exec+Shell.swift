internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem

extension Exec {
    /// An ssh server for one connection.
    static func serving(
        _ shell: GuestShell, _ request: GuestExecRequest, beside others: some Sequence<Exec>,
        _ defaults: ProgramDefaults, loop: EventLoop
    ) throws(CoveyError) -> Exec {
        guard others.count(where: { $0.request.shell != nil && $0.exit == nil }) < ShellServer.most else {
            throw CoveyError(
                .exhausted, "the VM has reached its limit of \(ShellServer.most) ssh connections",
                remedy: "close some of them, or share one between sessions (ControlMaster in ssh_config)")
        }
        var environment = defaults.environment.merging(request.program.environment) { $1 }
        let searched = ["PATH": defaultSearchPath].merging(environment) { $1 }
        environment.merge(defaults.trust?.prepare(searched) ?? [:]) { $1 }
        let server = ShellServer(id: request.id, shell: shell, environment: environment)
        var prepared = request
        prepared.program = try server.prepare()
        // Of the image's environment nothing reaches sshd itself.
        return Exec(prepared, defaults.bare, loop: loop) { server.finish() }
    }
}
