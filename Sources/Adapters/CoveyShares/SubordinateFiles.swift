package import CoveyModel
internal import CoveySystem
internal import Glibc

/// The files that give users further ids for namespaces of their own. Source: subuid(5), subgid(5).
package struct SubordinateFiles: Hashable, Sendable {
    /// Further users.
    private let users: String
    /// Further groups.
    private let groups: String
    /// How many ids of a guest there can be beside its root.
    private static let most: UInt32 = 65_535

    /// The files of the host, or others.
    package init(users: String = "/etc/subuid", groups: String = "/etc/subgid") {
        self.users = users
        self.groups = groups
    }

    /// What a guest's users are on the host: its root is the user, its others are the user's further ids, in order, as far
    /// as there are any. Of root, all are themselves. Blocks.
    package func users(of user: UInt32) throws -> [IDRange] { try ranges(user, user, users) }

    /// What a guest's groups are on the host. Blocks.
    package func groups(of user: UInt32, with group: UInt32) throws -> [IDRange] { try ranges(user, group, groups) }

    /// A share with its ids. Blocks.
    func served(_ folder: SharedFolder) throws -> ServedFolder {
        let users = try users(of: folder.uid)
        let groups = try groups(of: folder.uid, with: folder.gid)
        return ServedFolder(
            path: folder.hostPath, readOnly: folder.readOnly, users: folder.bind ? Self.keepingOwn(users) : users,
            groups: folder.bind ? Self.keepingOwn(groups) : groups)
    }

    /// A mapping in which the user's id is the same in the guest. Root gets the subordinate id that it displaces, or the
    /// last one. Without subordinate ids, root stays the user.
    static func keepingOwn(_ ranges: [IDRange]) -> [IDRange] {
        guard let own = ranges.first?.outside, own != 0, let last = ranges.dropFirst().last else { return ranges }
        let displaced = min(own, last.inside + last.count - 1)
        let rest = ranges.dropFirst().flatMap { range -> [IDRange] in
            guard (range.inside..<range.inside + range.count).contains(displaced) else { return [range] }
            let before = displaced - range.inside
            return [
                IDRange(inside: 0, outside: range.outside + before, count: 1),
                IDRange(inside: range.inside, outside: range.outside, count: before),
                IDRange(inside: displaced + 1, outside: range.outside + before + 1, count: range.count - before - 1),
            ]
        }
        return [IDRange(inside: own, outside: own, count: 1)] + rest.filter { $0.count > 0 }
    }

    private func ranges(_ user: UInt32, _ first: UInt32, _ file: String) throws -> [IDRange] {
        if user == 0 { return [IDRange(inside: 0, outside: 0, count: .max)] }
        let text = fileExists(file) ? String(decoding: try readFile(file, limit: 16 << 20), as: UTF8.self) : ""
        var found = [IDRange(inside: 0, outside: first, count: 1)]
        var next: UInt32 = 1
        for range in Self.ranges(in: text, of: user, named: Self.account(of: user)?.name) {
            let count = min(range.count, Self.most + 1 - next)
            // One id outside is one inside, and nobody is given root.
            let overlaps = found.contains {
                $0.outside < range.lowerBound + count && range.lowerBound < $0.outside + $0.count
            }
            guard count > 0, range.lowerBound > 0, !overlaps else { continue }
            found.append(IDRange(inside: next, outside: range.lowerBound, count: count))
            next += count
        }
        return found
    }

    /// The ranges of a user, by name or number.
    static func ranges(in text: String, of user: UInt32, named name: String?) -> [Range<UInt32>] {
        text.split(separator: "\n").compactMap { line in
            let parts = line.split(separator: ":", omittingEmptySubsequences: false)
            guard parts.count == 3, String(parts[0]) == name || UInt32(parts[0]) == user,
                let start = UInt32(parts[1]), let count = UInt32(parts[2]),
                case let (end, overflow) = start.addingReportingOverflow(count), !overflow
            else { return nil }
            return start..<end
        }
    }

    static func account(of user: UInt32) -> (name: String, home: String?)? {
        var entry = passwd()
        var found: UnsafeMutablePointer<passwd>?
        var buffer = [CChar](repeating: 0, count: 65536)
        guard getpwuid_r(user, &entry, &buffer, buffer.count, &found) == 0, found != nil, let name = entry.pw_name
        else {
            return nil
        }
        return withExtendedLifetime(buffer) { (String(cString: name), entry.pw_dir.map { String(cString: $0) }) }
    }
}

extension Range<UInt32> {
    fileprivate var count: UInt32 { upperBound - lowerBound }
}
