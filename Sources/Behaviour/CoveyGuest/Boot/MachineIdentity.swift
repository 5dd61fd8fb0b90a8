internal import CCovey
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// What tells a machine from the one whose disk its own was copied from. Source: machine-id(5), sshd(8).
enum MachineIdentity {
    private static let seed = "/var/lib/systemd/random-seed"

    /// Gives the root file system a machine id and host keys of its own, where it has any, before anything of the image's
    /// runs, or goes on. A repeat after a crash in the middle does the same again. All is on the disk when it returns,
    /// since no later boot renews it.
    /// Errors: what could not be written, or took longer than `patience`; nothing of the image's may run then.
    static func renew(_ id: String, patience: Duration = .seconds(60)) throws(CoveyError) {
        do throws(SystemError) {
            try renewHostKeys(patience: patience)
            if fileExists(seed) {
                try removeFile(seed)
                try FileWriter.sync(parentFolder(seed))
            }
            try renewTransientID(id)
            for path in ["/var/lib/dbus/machine-id", "/etc/machine-id"] { try renewMachineID(path, id) }
        } catch {
            throw error.coveyError.with(context: "cannot give the copied VM a new identity")
        }
    }

    /// The one that an init made for a root that it could not write to, and has mounted over `/etc/machine-id`: what is
    /// mounted is the file, not its name.
    private static func renewTransientID(_ id: String) throws(SystemError) {
        let path = "/run/machine-id"
        guard let facts = try? FileFacts(path), facts.kind == .file, facts.size > 0 else { return }
        try NetworkFiles.fill(path, "\(id)\n")
    }

    /// One that is empty or not there is the image's to make, and a link leads to one that is renewed itself.
    private static func renewMachineID(_ path: String, _ id: String) throws(SystemError) {
        guard let facts = try? FileFacts(path), facts.kind == .file else { return }
        let present = try readText(path).trimmed
        guard present.utf8.count == 32, present != id else { return }
        try writeFileAtomically(path, Array("\(id)\n".utf8), mode: 0o444)
    }

    /// Removes all host keys that the image's own server would show, and makes those anew that are made in a moment where
    /// it has a server.
    static func renewHostKeys(
        in keyFolder: String = "/etc/ssh", with generator: String = "/usr/bin/ssh-keygen", patience: Duration,
        sync: (String) throws(SystemError) -> Void = { path throws(SystemError) in try FileWriter.sync(path) }
    ) throws(SystemError) {
        let names = ((try? listFolder(keyFolder)) ?? []).filter { $0.hasPrefix("ssh_host_") }
        for name in names where name.hasSuffix("_key") || name.hasSuffix("_key.pub") || name.hasSuffix("_key-cert.pub")
        {
            try removeFile("\(keyFolder)/\(name)")
        }
        // Of a repeat the old keys may be gone already: whoever has a server has keys.
        guard fileExists("\(keyFolder)/sshd_config"), access(generator, X_OK) == 0 else {
            if !names.isEmpty { try sync(keyFolder) }
            return
        }
        var written: [String] = []
        for type in ["ed25519", "ecdsa"] {
            let key = "\(keyFolder)/ssh_host_\(type)_key"
            let plan = SpawnPlan(
                arguments: [
                    generator, "-q", "-t", type, "-N", "", "-C", "root", "-f", key,
                ], environment: ["PATH=\(defaultSearchPath)", "HOME=/root"], rights: .inherited)
            let child = try plan.start()
            if try !hasSucceeded(child.pid, generator, patience: patience) {
                agentLog("cannot generate a host key of type \(type)")
            } else {
                // The agent makes nothing that others may read; this half is for everybody.
                try check("chmod", key) { chmod("\(key).pub", 0o644) }
                written += [key, "\(key).pub"]
            }
        }
        // Not the whole file system, since a fork would wait for all that its source has left unwritten.
        for path in written + [keyFolder] { try sync(path) }
    }

    /// Waits for a child. Errors: `ETIMEDOUT` where it takes too long; it is ended then.
    private static func hasSucceeded(_ child: Int32, _ generator: String, patience: Duration) throws(SystemError)
        -> Bool
    {
        var code: Int32 = 0
        var signal: Int32 = 0
        var watch = StallWatch(limit: patience)
        while true {
            let reaped = covey_guest_reap(child, &code, &signal)
            if reaped != 0 { return reaped > 0 && code == 0 && signal == 0 }
            guard !watch.hasExpired() else {
                _ = kill(child, SIGKILL)
                _ = covey_await_child(child)
                throw SystemError("run", generator, errno: ETIMEDOUT)
            }
            // Nothing else runs here: the agent's one thread has nothing else to do.
            usleep(1000)
        }
    }
}
