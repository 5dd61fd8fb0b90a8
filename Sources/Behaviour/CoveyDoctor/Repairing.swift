internal import CoveyModel
internal import CoveySystem
internal import Glibc

extension Repair {
    /// Does it; blocks. Errors: what kept it from being done.
    ///
    /// - Parameter allowVMTraffic: Adds the firewall exceptions for a state directory.
    package func carryOut(allowVMTraffic: (String) throws -> Void) throws {
        switch kind {
        case .allowVMTraffic: try allowVMTraffic(subject)
        case .loadModule: try loadModule()
        case .setMode:
            guard let mode = value.flatMap({ UInt32($0, radix: 8) }) else { throw unreadable }
            // A link is not followed: what it points to was not looked at.
            let file = try openFile(subject, [.readOnly, .noFollow])
            try check("fchmod", subject) { fchmod(file.raw, mode) }
        case .setKernelSetting:
            guard let value, !subject.contains("/"), !subject.hasPrefix(".") else { throw unreadable }
            let path = "/proc/sys/" + subject.map { $0 == "." ? "/" : String($0) }.joined()
            let file = try openFile(path, .writeOnly)
            try writeAll(file.raw, Array(value.utf8))
        }
    }

    private var unreadable: CoveyError { CoveyError(.invalid, "invalid repair action for \(subject)") }

    private func loadModule() throws {
        guard let folder = HostView.programFolders.first(where: { access("\($0)/modprobe", X_OK) == 0 }) else {
            throw CoveyError(.unavailable, "modprobe is not installed", remedy: "apt-get install kmod")
        }
        let output = try ProgramOutput(of: ["\(folder)/modprobe", "--", subject])
        guard output.isSuccess else {
            let why = output.text.split(separator: "\n").first.map { ": \($0)" } ?? ""
            throw CoveyError(
                .failure, "the kernel module \(subject) cannot be loaded\(why)",
                remedy: "boot a kernel that has it, such as the distribution's")
        }
    }
}
