internal import CoveyModel
package import CoveySystem
internal import Glibc

/// What an examination sees of a host. A test gives a folder in the place of `/`.
package struct HostView: Sendable {
    /// How full a file system is.
    package struct Space: Hashable, Sendable {
        /// Bytes that may still be written.
        package var free: Int64
        /// Bytes in all.
        package var total: Int64
        /// Files that may still be made; nil where the file system has no bound.
        package var freeFiles: Int64?

        /// Puts the figures together.
        package init(free: Int64, total: Int64, freeFiles: Int64?) {
            self.free = free
            self.total = total
            self.freeFiles = freeFiles
        }
    }

    /// The folder that stands for `/`, without a slash at its end.
    package var place = ""
    /// The user that looks.
    package var user: UInt32
    /// What `uname -m` prints.
    package var machine: String
    /// What `uname -r` prints.
    package var release: String
    /// How many descriptors a process may open at most.
    package var descriptors: UInt64
    /// How full the file system of a path is; nil where that cannot be said.
    package var space: @Sendable (String) -> Space?

    /// Where programs are looked for.
    static let programFolders = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"]

    /// This host.
    package static var current: HostView {
        var name = utsname()
        uname(&name)
        var limit = rlimit()
        getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
        return HostView(
            user: geteuid(), machine: text(of: name.machine), release: text(of: name.release),
            descriptors: UInt64(limit.rlim_max), space: Self.space)
    }

    /// Puts a view together.
    package init(
        place: String = "", user: UInt32, machine: String, release: String, descriptors: UInt64,
        space: @escaping @Sendable (String) -> Space?
    ) {
        self.place = place
        self.user = user
        self.machine = machine
        self.release = release
        self.descriptors = descriptors
        self.space = space
    }

    /// A small file's text; nil where it cannot be read.
    func text(_ path: String) -> String? { try? readText(place + path) }

    /// What lies at a path; nil where nothing does.
    func facts(_ path: String) -> NodeFacts? { try? NodeFacts(place + path) }

    /// What lies at a path, or where its links lead; nil where nothing does.
    func resolved(_ path: String) -> NodeFacts? {
        guard let real = realpath(place + path, nil) else { return nil }
        defer { free(real) }
        return try? NodeFacts(String(cString: real))
    }

    /// Where a program is; nil where it is not installed.
    package func program(_ name: String) -> String? {
        let candidates = name.contains("/") ? [name] : Self.programFolders.map { "\($0)/\(name)" }
        return candidates.first { access(place + $0, X_OK) == 0 }
    }

    /// What a program prints; nil where it cannot be run or does not end.
    package func output(_ program: String, _ arguments: [String]) -> ProgramOutput? {
        try? ProgramOutput(of: [place + program] + arguments)
    }

    /// Whether a file of `/proc` or `/sys` can be written.
    func isWritable(_ path: String) -> Bool { access(place + path, W_OK) == 0 }

    /// Whether a file can be read.
    func isReadable(_ path: String) -> Bool { access(place + path, R_OK) == 0 }

    private static func space(_ path: String) -> Space? {
        var figures = statvfs()
        guard statvfs(path, &figures) == 0 else { return nil }
        let block = Int64(figures.f_frsize)
        return Space(
            free: Int64(clamping: figures.f_bavail) * block, total: Int64(clamping: figures.f_blocks) * block,
            freeFiles: figures.f_files == 0 ? nil : Int64(clamping: figures.f_favail))
    }

    private static func text<T>(of tuple: T) -> String {
        withUnsafeBytes(of: tuple) { String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self) }
    }
}
