internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// A program of the host that is run to its end on a thread that may block, in that thread's network namespace.
struct HostProgram: Sendable {
    /// What it printed, and how it ended.
    struct Output: Sendable {
        /// Standard output.
        var text: [UInt8]
        /// Standard error.
        var errors: String
        /// Whether it ended with 0.
        var isSuccess: Bool
    }

    /// The program's name; it is looked for in the system's folders.
    let name: String
    /// The Debian package that holds it.
    let package: String

    private static let folders = ["/usr/local/sbin", "/usr/sbin", "/sbin", "/usr/bin", "/bin"]

    static let nft = HostProgram(name: "nft", package: "nftables")

    /// Its path. Nil where it is not installed.
    var path: String? { HostProgram.folders.map { "\($0)/\(name)" }.first { access($0, X_OK) == 0 } }

    /// Runs it with some input. Errors: ``ErrorCode/unsupported`` where it is not installed, ``ErrorCode/deadline``.
    func run(_ arguments: [String], input: [UInt8] = []) throws -> Output {
        guard let path else {
            throw CoveyError(.unsupported, "\(name) is not installed", remedy: "run: apt-get install \(package)")
        }
        do throws(SystemError) {
            let output = try ProgramOutput(
                of: [path] + arguments, input: input, separatingErrors: true, within: .seconds(30), largest: 256 << 20)
            return Output(text: output.bytes, errors: output.errors, isSuccess: output.isSuccess)
        } catch {
            guard error.isErrno(ETIMEDOUT) else { throw error }
            throw CoveyError(.deadline, "\(name) did not finish within 30 s")
        }
    }
}
