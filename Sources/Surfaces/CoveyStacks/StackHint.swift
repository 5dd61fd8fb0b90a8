internal import CoveyModel

/// Remedies for common mistakes in stack files.
enum StackHint {
    /// Keys of Compose files and names of options, with the key that a stack has instead.
    private static let synonyms = [
        "deploy": "replicas", "scale": "replicas", "vms": "machines", "name": "stack", "environment": "env",
        "depends_on": "after",
        "mem_limit": "memory", "working_dir": "workdir", "healthcheck": "health", "publish": "ports", "cmd": "args",
        "env_file": "envFile", "shm_size": "shmSize", "stop_grace_period": "stopTimeout",
    ]

    /// The remedy for an unknown key.
    static func forKey(_ key: String, known: [String]) -> String {
        let all = "the keys are \(known.joined(separator: ", "))"
        guard let meant = Spelling.closest(to: synonyms[key] ?? key, in: known) else { return all }
        return "write \(meant) instead; \(all)"
    }

    /// The remedy for a value that cannot be what was meant; nil for any other.
    static func forValue(_ text: String, of field: StackField) -> String? {
        switch field.name {
        case "size", "scratch":
            return Int64(text.prefix { $0 != ":" }).flatMap { ByteCount($0).missingUnitHint }
        case "volumes":
            guard let first = text.first, "/.~".contains(first) else { return nil }
            return "volumes takes NAME:PATH; list a host directory under shares, with its absolute path"
        case _: return field.unitHint(text)
        }
    }
}
