/// What a caller may do on this host by itself, as the kernel knows it of the process that connected: a folder is served
/// to a machine with these rights.
package struct HostRights: Hashable, Sendable {
    /// The user.
    package var uid: UInt32
    /// The group.
    package var gid: UInt32
    /// Further groups.
    package var groups: [UInt32]

    /// Puts rights together.
    package init(uid: UInt32, gid: UInt32, groups: [UInt32]) {
        self.uid = uid
        self.gid = gid
        self.groups = groups
    }

    /// Those of the caller whose call is answered; nil for one that is not known to be on this host.
    @TaskLocal package static var ofCaller: HostRights?

    /// Reads what ``text`` holds; nil for anything else.
    package init?(_ text: String) {
        let words = text.split(separator: " ")
        let numbers = words.compactMap { UInt32($0) }
        guard numbers.count == words.count, numbers.count >= 2 else { return nil }
        self.init(uid: numbers[0], gid: numbers[1], groups: Array(numbers.dropFirst(2)))
    }

    /// User, group and further groups, by number.
    package var text: String { ([uid, gid] + groups).map { String($0) }.joined(separator: " ") }
}
