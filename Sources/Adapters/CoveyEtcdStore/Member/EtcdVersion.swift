internal import CoveyModel
internal import CoveySystem

/// The release series of an etcd binary, and the flags whose names depend on it.
package struct EtcdVersion: Sendable {
    /// Such as `3.5.16`.
    package let text: String
    private let series: [Int]

    /// Parses the output of `etcd --version`; nil if it has no version.
    init?(output: String) {
        let prefix = "etcd Version: "
        guard let line = output.split(separator: "\n").first(where: { $0.hasPrefix(prefix) }) else { return nil }
        text = String(line.dropFirst(prefix.count))
        series = text.split(separator: ".").prefix(2).compactMap { Int($0) }
        guard series.count == 2 else { return nil }
    }

    /// Runs the binary; blocks. Errors: ``ErrorCode/notFound``, ``ErrorCode/unsupported`` if it prints no version.
    package init(ofBinary path: String) throws {
        guard fileExists(path) else {
            throw CoveyError(
                .notFound, "etcd is not installed: there is no \(path)", remedy: "apt-get install etcd-server")
        }
        guard let version = EtcdVersion(output: try ProgramOutput(of: [path, "--version"], within: .seconds(30)).text)
        else {
            throw CoveyError(
                .unsupported, "\(path) --version prints no etcd version",
                remedy: "apt-get install --reinstall etcd-server")
        }
        self = version
    }

    /// etcd 3.6 renamed its `--experimental-` flags, and 3.7 removed the old names. Peer SANs are not verified because
    /// a host may connect from another address than the one it listens on.
    var flags: [String] {
        if series.lexicographicallyPrecedes([3, 6]) {
            return [
                "--experimental-peer-skip-client-san-verification", "--experimental-initial-corrupt-check",
                "--experimental-watch-progress-notify-interval", "10s",
            ]
        }
        return [
            "--peer-skip-client-san-verification", "--feature-gates=InitialCorruptCheck=true",
            "--watch-progress-notify-interval", "10s",
        ]
    }
}
