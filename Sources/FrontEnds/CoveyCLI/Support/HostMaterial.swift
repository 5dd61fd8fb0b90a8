internal import CoveyConfiguration
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// What a host gives to a support archive, whether or not a daemon runs.
struct HostMaterial: Sendable {
    /// Files of the host that say what it is.
    private static let files = [
        "/etc/os-release", "/proc/version", "/proc/meminfo", "/proc/loadavg", "/proc/self/mountinfo", "/proc/modules",
        "/proc/net/route", "/proc/net/dev",
    ]
    /// Programs that say how it stands, by what their answers are called.
    private static let programs: [(name: String, arguments: [String])] = [
        ("links", ["/usr/sbin/ip", "-brief", "link"]), ("df", ["/usr/bin/df", "-h"]),
        (
            "journal",
            [
                "/usr/bin/journalctl", "--no-pager", "--output=short-iso", "--lines=2000", "--unit=covey.service",
                "--unit=covey-guard.service",
            ]
        ),
    ]

    /// Adds it to an archive; blocks.
    static func add(_ configuration: ResolvedConfiguration?, to bundle: inout SupportBundle) {
        for file in files {
            let name = "host/\(file.split(separator: "/").joined(separator: "-")).txt"
            do { bundle.add(name, try readText(file)) } catch { bundle.missing(name, error) }
        }
        for (name, arguments) in programs where access(arguments[0], X_OK) == 0 {
            do {
                bundle.add(
                    "host/\(name).txt", try ProgramOutput(of: arguments, within: .seconds(20), largest: 4 << 20).text)
            } catch { bundle.missing("host/\(name)", error) }
        }
        guard let configuration else { return }
        bundle.add("configuration.json", configuration.settings)
        let folders = configuration.configuration.folders
        for path in ["\(folders.log)/daemon.log", "\(folders.state)/etcd/etcd.log"] where fileExists(path) {
            let name = "host/\(path.split(separator: "/").last ?? "log").txt"
            do { bundle.add(name, try tail(path)) } catch { bundle.missing(name, error) }
        }
        var listing: [String] = []
        for folder in [folders.state, folders.images, folders.kernels, folders.volumes, folders.machines, folders.run] {
            list(folder, depth: 2, &listing)
        }
        bundle.add("host/files.txt", lines: listing)
    }

    /// The end of a file that grows, from the beginning of a line on.
    private static func tail(_ path: String) throws -> String {
        let file = try openFile(path, .readOnly)
        let end = try check("lseek", path) { lseek(file.raw, 0, SEEK_END) }
        let start = max(0, end - (1 << 20))
        try check("lseek", path) { lseek(file.raw, start, SEEK_SET) }
        var bytes: [UInt8] = []
        while let part = try readSome(file.raw), !part.isEmpty, bytes.count < 2 << 20 { bytes += part }
        let text = String(decoding: bytes, as: UTF8.self)
        return start == 0 ? text : String(text.drop { $0 != "\n" }.dropFirst())
    }

    /// Names, modes and sizes of what lies in a folder, never its content.
    private static func list(_ path: String, depth: Int, _ lines: inout [String]) {
        guard lines.count < 5000, let facts = try? NodeFacts(path) else { return }
        let kind =
            switch facts.kind {
            case .file: "-"
            case .folder: "d"
            case .link: "l"
            case .pipe: "p"
            case .socket: "s"
            case .characters, .blocks: "c"
            }
        lines.append("\(kind) \(String(facts.mode, radix: 8)) \(facts.user):\(facts.group) \(facts.size) \(path)")
        guard facts.kind == .folder, depth > 0, let names = try? listFolder(path) else { return }
        for name in names.sorted() { list("\(path)/\(name)", depth: depth - 1, &lines) }
    }
}
