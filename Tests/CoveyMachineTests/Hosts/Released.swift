import CoveyModel
import CoveySystem
import FoundationEssentials
import Testing

/// The releases in `Compatibility/`, and the comparison with the JSON that they wrote.
enum Released {
    static let directory = "\(Programs.checkout)/Compatibility"

    /// Oldest first.
    static func commits() throws -> [String] {
        try readText("\(directory)/releases.txt").split(separator: "\n").map(String.init)
    }

    /// Whether a release is `first` or a later one.
    static func isRelease(_ release: String, atLeast first: String) throws -> Bool {
        try commits().drop { $0 != first }.contains(release)
    }

    /// The commands in the sample's `printed.jsonl` still print every key and value that the release printed.
    static func expectRecordedCommands(_ host: TestHost) async throws {
        let lines = try readText("\(host.folder)/printed.jsonl").split(separator: "\n")
        #expect(!lines.isEmpty)
        for line in lines {
            let recorded = try json(Array(line.utf8))
            let command: String = recorded["command"]?.text ?? ""
            let words: [String] = command.split(separator: " ").map(String.init)
            let now = try await host.run(words + ["-o", "json"])
            try #require(now.code == 0, "\(command): \(now)")
            let changes = lost(recorded["output"] ?? .null, try json(now.bytes), at: command)
            #expect(changes == [])
        }
    }

    /// The store has a newer format than the sample's backup, and only root can read the copy of the old one.
    static func expectMigrated(_ host: TestHost) async throws {
        let old = try #require(try backupFormat("\(host.folder)/backup"))
        try await eventually("the root is migrated") { fileExists("\(host.root)/state/format.json") }
        let copy = "\(host.root)/state/old-formats/store-\(old).backup"
        #expect(try FileFacts(copy).mode == 0o600 && FileFacts(parentFolder(copy)).mode == 0o700)
        #expect(try backupFormat(copy) == old)
        let backup = "\(host.folder)/migrated.backup"
        try await host.succeed("system", "backup", backup)
        #expect(try #require(try backupFormat(backup)) > old)
    }

    /// The header of a state backup is its first JSON object, and has no nested one.
    private static func backupFormat(_ path: String) throws -> Int64? {
        let header = try readFile(path).dropFirst("covey backup\n".utf8.count + 4).prefix { $0 != UInt8(ascii: "}") }
        return try json(Array(header) + [UInt8(ascii: "}")])["format"]?.whole
    }

    /// No command prints a secret's value. A rotation decrypts and authenticates each, and fails if it cannot.
    static func expectSecretsDecrypt(_ host: TestHost, named names: [String]) async throws {
        #expect(try await host.succeed("secret", "ls", "-q").lines.sorted() == names)
        let rotation = try json(await host.succeed("secret", "rotate-key", "-o", "json").bytes)
        #expect(rotation["unreadable"] == .array([]))
    }

    static func json(_ bytes: [UInt8]) throws -> JSONValue {
        try JSONDecoder().decode(JSONValue.self, from: Data(bytes))
    }

    /// The keys and values of `old` that `new` lacks.
    static func lost(_ old: JSONValue, _ new: JSONValue?, at place: String) -> [String] {
        switch (old, new) {
        case (.object(let members), .object):
            members.flatMap { lost($1, new?[$0], at: "\(place).\($0)") }
        case (.array(let items), .array(let others)) where items.count == others.count:
            zip(items, others).flatMap { lost($0, $1, at: "\(place)[]") }
        // A restore renumbers revisions, and unpacking changes how many blocks a file takes.
        case (.integer, .integer) where ["evision", "llocated"].contains(where: place.hasSuffix): []
        // The node records the current boot of its host, which is not the one that the sample was taken in.
        case (.string, .string) where place.hasSuffix(".status.bootID"): []
        case _: old == new ? [] : ["\(place): \(old) became \(String(describing: new))"]
        }
    }
}
