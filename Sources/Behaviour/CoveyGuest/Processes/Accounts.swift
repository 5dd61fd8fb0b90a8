internal import CoveySystem
internal import Glibc

/// Whom a program runs as.
struct Identity: Equatable {
    var user: UInt32
    var group: UInt32
    var groups: [UInt32]
    var home: String
    var name: String

    /// The path without `.`, `..` and repeated slashes. A relative one, and `~`, start in the home directory.
    func absolute(_ path: String) -> String {
        var parts = path[...].parts(47)
        if path.utf8.first != 47 { parts = home[...].parts(47) + parts.dropFirst(parts.first == "~" ? 1 : 0) }
        var kept: [Substring] = []
        for part in parts where part != "." { if part == ".." { _ = kept.popLast() } else { kept.append(part) } }
        return "/" + kept.joined(separator: "/")
    }
}

/// The accounts of the root file system, read anew for each program: `/etc/passwd` and `/etc/group`.
struct Accounts {
    private let users: [[Substring]]
    private let groups: [[Substring]]

    /// Reads the files' text.
    init(passwd: String, group: String) {
        func records(_ text: String) -> [[Substring]] { text[...].parts(10).map { $0.parts(58, omitsEmpty: false) } }
        users = records(passwd).filter { $0.count >= 6 }
        groups = records(group).filter { $0.count >= 3 }
    }

    /// Reads the files; one that is missing counts as empty.
    static func ofThisRoot() -> Accounts {
        func text(_ path: String) -> String {
            do throws(SystemError) { return try readText(path) } catch { return "" }
        }
        return Accounts(passwd: text("/etc/passwd"), group: text("/etc/group"))
    }

    /// The name of a user or group, or else its number.
    func name(of id: UInt32, isGroup: Bool) -> String {
        (isGroup ? groups : users).first { UInt32($0[2]) == id }.map { String($0[0]) } ?? "\(id)"
    }

    /// Whom `name`, `uid`, `name:group` or `uid:gid` means; nil is root. Nil where a name is not known.
    func identity(_ text: String?) -> Identity? {
        let parts = (text ?? "0").split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        let wanted = parts[0].isEmpty ? "0" : parts[0]
        let record =
            users.first { $0[0] == wanted }
            ?? users.first { UInt32($0[2]) != nil && UInt32($0[2]) == UInt32(wanted) }
        guard let user = record.flatMap({ UInt32($0[2]) }) ?? UInt32(wanted), user != .max else { return nil }
        var identity = Identity(
            user: user, group: record.flatMap { UInt32($0[3]) } ?? 0, groups: [],
            home: record.map { String($0[5]) } ?? "/", name: record.map { String($0[0]) } ?? String(wanted))
        if identity.home.isEmpty { identity.home = "/" }
        // `-u $UID:$GID` leaves the group empty in bash, which does not set GID.
        if parts.count == 2, !parts[1].isEmpty {
            let entry = groups.first { $0[0] == parts[1] }
            guard let group = entry.flatMap({ UInt32($0[2]) }) ?? UInt32(parts[1]), group != .max else { return nil }
            identity.group = group
            identity.groups = [group]
        } else {
            let named = groups.filter { $0.count >= 4 && $0[3].parts(44).contains(identity.name[...]) }
            let member = named.compactMap { UInt32($0[2]) }
            identity.groups = [identity.group] + member.filter { $0 != identity.group }
        }
        return identity
    }
}

extension Substring {
    /// The parts between bytes of ASCII. Looking for characters takes ten times as long, which an emulated machine feels at each
    /// program.
    func parts(_ separator: UInt8, omitsEmpty: Bool = true) -> [Substring] {
        utf8.split(separator: separator, omittingEmptySubsequences: omitsEmpty).map { Substring($0) }
    }
}
