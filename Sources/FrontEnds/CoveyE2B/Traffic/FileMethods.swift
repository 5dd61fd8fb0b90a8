internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel

/// The service `filesystem.Filesystem`.
struct FileMethods: Sendable {
    /// Marks the id of a watcher whose events have entries.
    private static let withEntries = "+"

    let files: FileClient
    let call: ConnectCall

    func respond() async throws {
        let request = try await call.request()
        let (path, watcher) = (try request.text("path") ?? "", try request.text("watcherId") ?? "")
        let (recursive, remote) = (try request.flag("recursive"), try request.flag("allowNetworkMounts"))
        let hasEntries = try request.flag("includeEntry") || watcher.hasPrefix(Self.withEntries)
        let id = String(watcher.trimmingPrefix(Self.withEntries))
        switch call.method {
        case "Stat": try await reply(files.stat(path))
        case "MakeDir": try await reply(files.makeDirectory(path))
        case "Move": try await reply(files.move(request.text("source") ?? "", to: request.text("destination") ?? ""))
        case "Remove":
            try await files.remove(path)
            try await call.reply()
        case "ListDir":
            let (entries, isTruncated) = try await files.list(
                path, depth: UInt32(clamping: request.positive("depth") ?? 1))
            guard !isTruncated else {
                throw CoveyError(
                    .invalid, "the listing exceeds 20,000 entries, 3 MiB or 64 levels",
                    remedy: "use a smaller depth, or run find")
            }
            try await call.reply(.fields(["entries": entries.map(\.json)]))
        case "CreateWatcher":
            let id = try await files.createWatcher(path, recursive: recursive, allowsRemote: remote)
            try await call.reply(.fields(["watcherId": (hasEntries ? Self.withEntries : "") + id]))
        case "GetWatcherEvents":
            let events = try await files.readWatcher(id)
            try await call.reply(.fields(["events": events.map { json($0, hasEntries) }]))
        case "RemoveWatcher":
            try await files.deleteWatcher(id)
            try await call.reply()
        case "WatchDir":
            try await call.stream(keepalive: ["keepalive": [:]]) {
                try await files.watch(path, recursive: recursive, allowsRemote: remote) { events in
                    if events.isEmpty { try await call.send(["start": [:]]) }
                    for event in events { try await call.send(["filesystem": json(event, hasEntries)]) }
                }
            }
        default:
            throw CoveyError.refusing(
                "the method \(call.method)", "use a version of the SDK that docs/HOWTO-sandboxes.md names")
        }
    }

    private func reply(_ entry: FileEntry) async throws { try await call.reply(["entry": entry.json]) }

    private func json(_ event: FileEvent, _ hasEntry: Bool) -> JSONValue {
        let value = JSONValue.fields(["name": event.path, "type": "EVENT_TYPE_" + event.change.rawValue.uppercased()])
        return hasEntry ? value.with(["entry": event.entry?.json]) : value
    }
}

extension FileEntry {
    static let metadataPrefix = "user.e2b."

    var metadata: [String: String] {
        attributes.reduce(into: [:]) {
            if $1.key.hasPrefix(Self.metadataPrefix) {
                $0[String($1.key.trimmingPrefix(Self.metadataPrefix))] = $1.value
            }
        }
    }

    fileprivate var json: JSONValue {
        let isLink = linkTarget != nil
        let type = kind == .directory ? "DIRECTORY" : kind == .other && isLink ? "SYMLINK" : "FILE"
        let bits = String("rwxrwxrwx".enumerated().map { isLink || mode & (0o400 >> $0) != 0 ? $1 : "-" })
        let value = JSONValue.fields([
            "name": name, "path": path, "type": "FILE_TYPE_" + type, "size": "\(size)", "mode": Int(mode & 0o777),
            "permissions": (isLink ? "L" : kind == .directory ? "d" : "-") + bits, "owner": owner, "group": group,
            "modifiedTime": "\(modifiedAt)", "metadata": metadata,
        ])
        return isLink ? value.with(["isSymlink": true, "symlinkTarget": linkTarget]) : value
    }
}
