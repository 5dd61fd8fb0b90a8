internal import CoveyModel
internal import CoveySystem

extension Examination {
    /// Who may read and write what.
    var permissions: [Finding] {
        var findings: [Finding] = []
        for (name, path) in [("state", root.state), ("machines", root.machines)] {
            guard let facts = host.facts(path) else {
                findings.append(
                    Finding("permission.\(name)", .pass, "\(path) does not exist yet: the daemon creates it"))
                continue
            }
            findings.append(permission(name, path, facts, allowed: 0o700))
        }
        if let path = root.configuration, let facts = host.resolved(path) {
            findings.append(permission("config", path, facts, allowed: 0o644))
        }
        if let facts = host.facts(root.socket) {
            if facts.kind == .socket, root.daemonAnswers {
                findings.append(socket(facts))
            } else if facts.kind != .socket {
                findings.append(
                    Finding(
                        "permission.socket", .failure, "\(root.socket) is not a socket: the daemon cannot listen there",
                        remedy: "move it away"))
            }
        }
        return findings
    }

    private func socket(_ facts: NodeFacts) -> Finding {
        let found = permission("socket", root.socket, facts, allowed: 0o660)
        let group = root.socketGroup.map { Int64($0) } ?? 0
        guard found.state == .pass, facts.group != group else { return found }
        return Finding(
            found.check, .warning, "\(root.socket) belongs to group \(facts.group) instead of group \(group)",
            remedy: "restart the daemon to apply socket.group")
    }

    private func permission(_ name: String, _ path: String, _ facts: NodeFacts, allowed: UInt32) -> Finding {
        let check = "permission.\(name)"
        let mode = UInt32(clamping: facts.mode) & 0o777
        guard facts.user == 0 || host.user != 0 else {
            return Finding(
                check, .failure, "\(path) belongs to user \(facts.user), who may change it",
                remedy: "chown root \(path)")
        }
        guard mode & ~allowed == 0 else {
            let wanted = mode & allowed
            return Finding(
                check, .failure, "\(path) has mode \(octal(mode)): other users have access",
                remedy: "chmod \(octal(wanted)) \(path)", repair: .setMode(path, wanted))
        }
        return Finding(check, .pass, "\(path) has mode \(octal(mode))")
    }

    private func octal(_ mode: UInt32) -> String { "0" + String(mode, radix: 8) }
}
