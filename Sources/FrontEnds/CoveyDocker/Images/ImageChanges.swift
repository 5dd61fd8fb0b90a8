internal import CoveyBuild
internal import CoveyHTTP
internal import CoveyModel

/// The `--change` option of a commit or an import. Each sets one value; quotes and variables are left to Dockerfiles.
enum ImageChanges {
    static func apply(_ changes: [String], to original: [String: JSONValue]) throws -> JSONValue {
        var config = original
        func merge(_ key: String, _ more: JSONValue) {
            config[key] = .object((config[key]?.members ?? [:]).merging(more.members) { $1 })
        }
        for line in changes.flatMap({ $0.split(separator: "\n") }).map(String.init) {
            let (instruction, value) = (line.halves(" ").name.uppercased(), line.halves(" ").value ?? "")
            let list = JSONValue(bytes: value.utf8)?.elements?.compactMap(\.text)
            let isPlain = !value.isEmpty && !value.contains(where: " \"'$\\".contains)
            switch instruction {
            case "CMD", "ENTRYPOINT":
                config[instruction == "CMD" ? "Cmd" : "Entrypoint"] = (list ?? ["/bin/sh", "-c", value]).jsonValue
            case "ENV" where isPlain && value.contains("="):
                config["Env"] = .array((config["Env"]?.elements ?? []) + [.string(value)])
            case "LABEL" where isPlain && value.contains("="): merge("Labels", [value].variables.jsonValue)
            case "EXPOSE" where isPlain: merge("ExposedPorts", .set([value.contains("/") ? value : "\(value)/tcp"]))
            case "VOLUME" where isPlain || list != nil: merge("Volumes", .set(list ?? [value]))
            case "USER" where isPlain: config["User"] = .string(value)
            case "WORKDIR" where isPlain: config["WorkingDir"] = .string(value)
            case "STOPSIGNAL" where isPlain: config["StopSignal"] = .string(value)
            case _:
                throw CoveyError.refusing(
                    "the change \(line)", "give one value without quotes in each, or use a Dockerfile")
            }
        }
        return .object(config)
    }
}
