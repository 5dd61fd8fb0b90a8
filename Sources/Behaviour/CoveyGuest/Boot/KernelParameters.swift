internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// The guest's sysctls.
enum KernelParameters {
    /// Sets what container images assume: any user may bind low ports and ping, and the number of open files does not
    /// depend on the size of the memory.
    static func setContainerDefaults() {
        let defaults = [
            ("net.ipv4.ip_unprivileged_port_start", "0"), ("net.ipv4.ping_group_range", "0 2147483647"),
            ("fs.file-max", "2147483647"),
        ]
        for (name, value) in defaults { attempt { () throws(SystemError) in try write(name, value) } }
    }

    /// Sets the user's parameters. Errors: ``ErrorCode/invalid`` for one that the kernel lacks or rejects.
    static func set(_ parameters: [String: String]) throws(CoveyError) {
        for (name, value) in parameters.sorted(by: { $0.key < $1.key }) {
            do throws(SystemError) { try write(name, value) } catch {
                let reason = error.isErrno(ENOENT) ? "the guest kernel has no such parameter" : error.reason
                throw CoveyError(
                    .invalid, "cannot set sysctl \(name)=\(value): \(reason)",
                    remedy: "list the parameters and their values: covey run --rm busybox sysctl -a")
            }
        }
    }

    private static func write(_ name: String, _ value: String) throws(SystemError) {
        let path = name[...].parts(UInt8(ascii: ".")).joined(separator: "/")
        let file = try openFile("/proc/sys/\(path)", .writeOnly)
        try writeAll(file.raw, Array(value.utf8))
    }
}
