internal import ArgumentParser
internal import CoveyArchive
internal import CoveyModel
internal import CoveySystem
internal import CoveyText

/// What `covey build` sends to the builder.
struct BuildInputs: Sendable {
    private static let largestFile = 512 << 10

    let dockerfile: String
    let context: TarStream
    private var files: [String: [UInt8]]

    /// Reads all but the context. Blocks.
    init(directory: String, dockerfile given: String?, secrets: [BuildSecret]) throws {
        guard fileExists("\(directory)/.") else {
            throw CoveyError(
                .notFound, "directory \(directory) does not exist", remedy: "name the build context, such as .")
        }
        let path = given ?? "\(directory)/Dockerfile"
        let text = try Self.read(path, remedy: "name the Dockerfile with -f FILE")
        let rules: String? = try ["\(path).dockerignore", "\(directory)/.dockerignore"].first(where: fileExists).map {
            try TextFile($0, limit: ByteCount(Int64(Self.largestFile))).text
        }
        dockerfile = String(decoding: text, as: UTF8.self)
        context = try TarStream(folder: directory, excluding: IgnoreRules(rules ?? "").excludes)
        files = ["Dockerfile": text]
        files["Dockerfile.dockerignore"] = rules.map { Array($0.utf8) }
        for (index, secret) in secrets.enumerated() {
            if let path = secret.path {
                files["secret-\(index)"] = try Self.read(path, remedy: "check src= of secret \(secret.id)")
            } else if let value = ProcessEnvironment[secret.variable] {
                files["secret-\(index)"] = Array(value.utf8)
            } else {
                throw CoveyError(
                    .notFound, "the variable \(secret.variable) is not set", remedy: "export it, or use src=FILE")
            }
        }
    }

    /// The pieces of a tar archive with the Dockerfile and the secrets.
    func archive(in directory: String) -> [[UInt8]] {
        files.map { name, bytes in
            let entry = TarEntry(
                name: Array("\(directory)/\(name)".utf8), kind: .file, mode: 0o600, size: Int64(bytes.count))
            return TarHeader.bytes(entry) + bytes + [UInt8](repeating: 0, count: TarHeader.padding(after: entry.size))
        } + [TarHeader.end]
    }

    private static func read(_ path: String, remedy: String? = nil) throws -> [UInt8] {
        guard fileExists(path) else { throw CoveyError(.notFound, "\(path) does not exist", remedy: remedy) }
        guard try FileFacts(path).size <= largestFile else {
            throw CoveyError(.invalid, "\(path) is larger than 512 KiB", remedy: remedy)
        }
        return try readFile(path, limit: largestFile)
    }
}

/// `id=ID[,src=FILE|,env=NAME]`.
struct BuildSecret: ExpressibleByArgument, Sendable {
    let id: String
    let path: String?
    let variable: String

    init?(argument: String) {
        var fields: [Substring: String] = [:]
        for field in argument.split(separator: ",") {
            let pair = field.split(separator: "=", maxSplits: 1)
            guard pair.count == 2, ["id", "src", "source", "env"].contains(pair[0]) else { return nil }
            fields[pair[0]] = String(pair[1])
        }
        guard let id = fields["id"] else { return nil }
        (self.id, path, variable) = (id, fields["src"] ?? fields["source"], fields["env"] ?? id)
    }
}
