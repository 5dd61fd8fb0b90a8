internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// What this machine uses. Source: proc_meminfo(5), proc_loadavg(5), proc_stat(5).
enum MachineUsage {
    /// Reads it. Errors: ``ErrorCode/failure`` where the kernel does not say it.
    static func read() throws(CoveyError) -> GuestUsage {
        do throws(SystemError) {
            var usage = parse(memory: try readText("/proc/meminfo"), load: try readText("/proc/loadavg"))
            var disk = statvfs()
            if statvfs("/", &disk) == 0 {
                usage?.diskTotal = Int64(clamping: disk.f_blocks &* disk.f_frsize)
                usage?.diskUsed = Int64(clamping: (disk.f_blocks &- disk.f_bfree) &* disk.f_frsize)
            }
            if var usage {
                usage.busyMilliseconds = busyMilliseconds(in: try readText("/proc/stat"))
                MemberGroup.own?.narrow(&usage)
                return usage
            }
        } catch {
            throw error.coveyError
        }
        throw CoveyError(.failure, "the guest kernel does not report resource usage")
    }

    /// The user, nice, system, irq and softirq times of all CPUs, which the kernel counts in hundredths of a second.
    static func busyMilliseconds(in statistics: String) -> Int64? {
        let ticks = statistics.prefix { $0 != "\n" }.split(separator: " ").dropFirst().compactMap { Int64($0) }
        guard ticks.count >= 7 else { return nil }
        return [0, 1, 2, 5, 6].reduce(0) { $0 + ticks[$1] } * 10
    }

    /// Reads the two files' text; nil where they say nothing.
    static func parse(memory: String, load: String) -> GuestUsage? {
        var amounts: [Substring: Int64] = [:]
        for line in memory[...].parts(10).prefix(5) {
            let parts = line.split(whereSeparator: { $0 == " " || $0 == ":" })
            guard parts.count >= 2, let amount = Int64(parts[1]) else { continue }
            // The kernel says kB and means KiB.
            amounts[parts[0]] = amount.multipliedReportingOverflow(by: 1024).partialValue
        }
        guard let total = amounts["MemTotal"], let available = amounts["MemAvailable"],
            let load = load.split(separator: " ").first.flatMap({ Double($0) })
        else { return nil }
        var usage = GuestUsage(memory: ByteCount(total), available: ByteCount(available), load: load)
        usage.cached = amounts["Cached"]
        return usage
    }
}
