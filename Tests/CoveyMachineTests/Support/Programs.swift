import CoveyModel
import CoveySystem
import Glibc

/// The programs under test and a kernel package, kept for the whole test run.
struct Programs: Sendable {
    /// The folder of the programs: those that lie beside the tests, under a second name that no build replaces.
    let folder: String
    /// Debian's kernel package, with its data uncompressed: that halves the time of an import.
    let kernelPackage: String

    var covey: String { "\(folder)/covey" }

    /// The top of the repository.
    static let checkout = "\(parentFolder(#filePath))/../../.."
    private static let needed = ["covey", "covey-guard", "covey-guest", "covey-disk-check"]

    /// Errors: ``ErrorCode/notFound`` for a program that was not built.
    static func shared() async throws -> Programs {
        let beside = parentFolder(try linkTarget("/proc/self/exe"))
        let folder = try await RunCache.directory("programs") { directory in
            for name in needed + ["covey-guest.stripped"] {
                guard fileExists("\(beside)/\(name)") else {
                    throw CoveyError(.notFound, "\(beside)/\(name) was not built", remedy: "scripts/build")
                }
                try await runScript(#"ln "$1" "$2" || cp "$1" "$2""#, "\(beside)/\(name)", directory)
            }
            let download = """
                cd "$1"
                apt-get -q download "$(apt-cache depends linux-image-cloud-amd64 | awk '/Depends:/ { print $2; exit }')"
                dpkg-deb --raw-extract ./*.deb tree
                dpkg-deb -Znone --build tree ./*.deb
                rm -r tree
                """
            try await runScript(download, directory)
        }
        let package = try listFolder(folder).first { $0.hasSuffix(".deb") } ?? "missing.deb"
        return Programs(folder: folder, kernelPackage: "\(folder)/\(package)")
    }

    /// Copies programs to where they are replaced in place, as an upgrade does.
    static func install(from folder: String, into target: String) async throws {
        try makeFolder(target, mode: 0o755)
        for name in needed + ["covey-guest.stripped"] where fileExists("\(folder)/\(name)") {
            let copied = try await runProgram("cp", ["\(folder)/\(name)", "\(target)/\(name).new"])
            guard copied.code == 0 else { throw CoveyError(.failure, "cp: \(copied)") }
            try check("rename", name) { rename("\(target)/\(name).new", "\(target)/\(name)") }
        }
    }
}
