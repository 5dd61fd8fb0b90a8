import CoveyModel
import CoveySystem
import Testing

/// The check that `quickstart` and `test` run before they install or build anything.
@Suite struct SupportedHostTests {
    private func check(_ id: String, _ version: String) throws -> ProgramOutput {
        let script = """
            set -euo pipefail
            . "$0/scripts/lib.sh"
            need_supported_host <(echo "ID=$1 VERSION_ID=$2 PRETTY_NAME=$1-$2")
            echo "${run_packages[@]}"
            """
        return try ProgramOutput(of: ["/bin/bash", "-c", script, linkTarget("/proc/self/cwd"), id, version])
    }

    @Test("older releases are refused", arguments: [("debian", "9"), ("debian", "11"), ("ubuntu", "22.04")])
    func refused(id: String, version: String) throws {
        let output = try check(id, version)
        #expect(!output.isSuccess && output.text.hasPrefix("error: \(id)-\(version) is too old"), "\(output)")
    }

    @Test("current releases get their packages", arguments: [("debian", "12"), ("debian", "13"), ("ubuntu", "24.04")])
    func accepted(id: String, version: String) throws {
        let output = try check(id, version)
        #expect(output.isSuccess, "\(output)")
        #expect(output.text.contains("virtiofsd") == (version != "12"))
        #expect(output.text.contains("untested") == (id == "ubuntu"))
    }
}
