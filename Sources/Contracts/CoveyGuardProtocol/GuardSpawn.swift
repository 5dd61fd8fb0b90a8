package import CoveyValues

/// Where a process's console goes: a pipe that the guard drains into a file.
package struct GuardConsole: Hashable, Sendable {
    /// The number under which the process sees the pipe.
    package var number: Int32
    /// The log file; the older part is at `path.1`, the pipe at `path.fifo`.
    package var path: String
    /// The most bytes that both parts take.
    package var limit: ByteCount

    /// Makes a console.
    package init(number: Int32, path: String, limit: ByteCount) {
        self.number = number
        self.path = path
        self.limit = limit
    }
}

/// A process that the guard is asked to start.
package struct GuardSpawn: Hashable, Sendable {
    /// Unique in the instance: letters, digits, `-`, at most 100; names the control group.
    package var name: String
    /// The caller's mark: a repeat with the same name and mark gets the first result.
    package var mark: String
    /// The program, absolute, and its arguments.
    package var arguments: [String]
    /// `KEY=VALUE`, the whole environment.
    package var environment: [String] = []
    /// The folder it starts in.
    package var workingDirectory = "/"
    /// uid and gid.
    package var user: UInt32
    /// Supplementary groups.
    package var groups: [UInt32] = []
    /// The process's numbers of the packet's descriptors, in their order.
    package var descriptorNumbers: [Int32] = []
    /// Where its console goes.
    package var console: GuardConsole?
    /// Where standard error goes; the first 64 KiB are kept.
    package var errorLog: String?
    /// Whether it gets an empty network namespace.
    package var isolatesNetwork = true
    /// Memory of the control group.
    package var memory: ByteCount?
    /// Processes and threads of the control group.
    package var tasks: Int32?
    /// Processor time in thousandths of one CPU.
    package var milliCPUs: Int32?
    /// Whether it does not start on a host that cannot enforce ``milliCPUs``.
    package var requiresCPULimit: Bool = false
    /// Open files.
    package var openFiles: Int32?
    /// A folder that it serves, as root of a user namespace of its own; nil for an ordinary process.
    package var serving: ServedFolder?
    /// Its root; nil is the host's.
    package var jail: Jail?

    /// The most supplementary groups.
    package static let mostGroups = ServedFolder.mostGroups

    /// Makes a spawn; what is optional is set by its properties.
    package init(name: String, mark: String, arguments: [String], user: UInt32) {
        self.name = name
        self.mark = mark
        self.arguments = arguments
        self.user = user
    }

    /// Throws ``ErrorCode/invalid`` where the request can never work.
    package func check() throws(CoveyError) {
        try Self.checkName(name)
        func refuse(_ condition: Bool, _ what: String) throws(CoveyError) {
            if condition { throw CoveyError(.invalid, "process \(name) cannot be started: \(what)") }
        }
        let texts = arguments + environment + [workingDirectory, console?.path ?? "", errorLog ?? ""]
        try refuse(texts.contains { $0.utf8.contains(0) }, "a string contains a NUL byte")
        let paths = [arguments.first ?? "", workingDirectory, console?.path ?? "/", errorLog ?? "/"]
        try refuse(
            !paths.allSatisfy { $0.hasPrefix("/") }, "the executable, working directory and logs need absolute paths")
        let numbers = descriptorNumbers + (console.map { [$0.number] } ?? []) + (errorLog == nil ? [] : [2])
        try refuse(Set(numbers).count != numbers.count, "a descriptor number is given twice")
        try refuse(
            !numbers.allSatisfy { (0...GuardProtocol.highestDescriptor).contains($0) },
            "descriptor numbers must be between 0 and \(GuardProtocol.highestDescriptor)")
        try refuse(descriptorNumbers.count > GuardProtocol.mostDescriptors, "it has too many descriptors")
        try refuse(user == .max, "there is no user \(user)")
        try serving?.check()
        try refuse(jail.map { !$0.isValid || serving != nil } ?? false, "its jail is invalid")
        try refuse(serving.map { $0.users.first?.outside != user } ?? false, "its user is not its namespace's root")
        try refuse(groups.contains(.max) || groups.count > Self.mostGroups, "its groups cannot be set")
        let limits = [
            memory.map { Int($0.bytes) }, tasks.map(Int.init), milliCPUs.map(Int.init), openFiles.map(Int.init),
        ]
        try refuse(limits.contains { ($0 ?? 1) < 1 }, "a limit is below 1")
        try refuse((console?.limit.bytes ?? 4096) < 4096, "a console log needs at least 4096 bytes")
    }

    /// Throws ``ErrorCode/invalid`` where a text can name no process.
    package static func checkName(_ name: String) throws(CoveyError) {
        let valid =
            (1...100).contains(name.utf8.count)
            && name.utf8.allSatisfy { byte in
                (97...122).contains(byte) || (65...90).contains(byte) || (48...57).contains(byte) || byte == 45
            }
        guard !valid else { return }
        throw CoveyError(.invalid, "process name \"\(name)\" must be 1 to 100 letters, digits or hyphens")
    }
}
