import CoveyModel
import CoveySystem
import FoundationEssentials
import Glibc

/// The programs under test and a kernel package, kept for the whole test run.
struct Programs: Sendable {
    /// The folder of the programs: links to those in `COVEY_PROGRAMS`, or else to those beside the tests.
    let folder: String
    /// Debian's kernel package, with its data uncompressed: that halves the time of an import.
    let kernelPackage: String

    var covey: String { "\(folder)/covey" }
    /// The kernel package's file name, which has its version.
    var kernelName: String { String(kernelPackage.dropFirst(parentFolder(kernelPackage).count + 1)) }

    /// The top of the repository, where the tests are started.
    static let checkout = FileManager.default.currentDirectoryPath
    /// Under `./test --coverage`, the variable that tells a program where to write its profile.
    static let profileVariable = getenv("LLVM_PROFILE_FILE").map { "LLVM_PROFILE_FILE=\(String(cString: $0))" }
    /// These are never installed, so they come from the test build.
    private static let checkers = ["covey-disk-check", "covey-driver-check"]
    private static let needed = ["covey", "covey-daemon", "covey-guard", "covey-guest"] + checkers

    /// Errors: ``ErrorCode/notFound`` for a program that was not built.
    static func shared() async throws -> Programs {
        let beside = parentFolder(try linkTarget("/proc/self/exe"))
        let installed: String? = getenv("COVEY_PROGRAMS").map { String(cString: $0) }
        let folder = try await RunCache.directory("programs") { directory in
            var files: [String] = needed.map { name in
                let source: String = checkers.contains(name) ? beside : installed ?? beside
                return "\(source)/\(name)"
            }
            if installed == nil { files.append("\(beside)/covey-guest.stripped") }
            for file in files where !fileExists(file) {
                throw CoveyError(.notFound, "\(file) was not built", remedy: "scripts/build")
            }
            let kernel = try await downloadKernel()
            for name in try listFolder(kernel) { files.append("\(kernel)/\(name)") }
            for file in files { try await runScript(#"ln -L "$1" "$2" || cp "$1" "$2""#, file, directory) }
        }
        let package = try listFolder(folder).first { $0.hasSuffix(".deb") } ?? "missing.deb"
        return Programs(folder: folder, kernelPackage: "\(folder)/\(package)")
    }

    /// The directory of the kernel package.
    private static func downloadKernel() async throws -> String {
        let name = try await runScript(
            "apt-cache depends linux-image-cloud-amd64 | awk '/Depends:/ { print $2; exit }'"
        ).lines.joined()
        let script = """
            cd "$1"
            apt-get -q download \(name)
            dpkg-deb --raw-extract ./*.deb tree
            dpkg-deb -Znone --build tree ./*.deb
            rm -r tree
            """
        return try await RunCache.persistent("kernel", recipe: script) { directory in
            _ = try await runScript(script, directory)
        }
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
