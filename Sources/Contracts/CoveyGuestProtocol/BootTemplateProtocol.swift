package import CoveyModel

/// What host and guest say on the serial console, to make a boot template and to start a VM from it.
///
/// The guest boots until it would mount its root disk, releases its disks and interfaces, prints ``ready`` and reads a
/// line. The host saves it there. The line comes in each VM that is restored from it.
package enum BootTemplateProtocol {
    /// The kernel argument that asks for this.
    package static let kernelArgument = "covey.template=1"
    /// The same for a VMM that cannot reset devices. The guest keeps them, and its disks are empty until the restore.
    package static let keepingKernelArgument = "covey.template=keep"
    /// Agents that do not know the argument never print it. The programs are replaced before the daemon restarts, so the
    /// two sides can be of different releases: e13992a prints and looks for this without the version.
    package static let ready = "boot template: waiting for the host, version 2"

    /// What a restored guest is told.
    package struct Resume: Hashable, Sendable {
        /// The host's time.
        package let clock: Timestamp
        /// The hexadecimal digits of a seed that no other VM gets.
        package let seed: [UInt8]
        /// How many disks and shares the host has plugged into PCI slots.
        package let pluggedDevices: Int
        /// Whether the VM maps the template, so that the host cannot take freed pages back.
        package let sharesMemory: Bool
        /// For a guest that has kept its devices, the serials of its disks.
        package var disks: [String] = []

        /// - Parameter seed: At least 32 random bytes.
        package init(clock: Timestamp, seed: [UInt8], pluggedDevices: Int, sharesMemory: Bool) {
            (self.clock, self.seed) = (clock, Array(seed.hexadecimal.utf8))
            (self.pluggedDevices, self.sharesMemory) = (pluggedDevices, sharesMemory)
        }

        /// Nil if the line is incomplete or its seed too short. The line of e13992a has only the time and the seed.
        package init?(line: [UInt8]) {
            var words = line.split { $0 <= UInt8(ascii: " ") }
            if words.count == 2 { words.insert(contentsOf: [[UInt8(ascii: "0")], [UInt8(ascii: "0")]], at: 1) }
            if words.count == 5 {
                disks = words.removeLast().split(separator: UInt8(ascii: ",")).map {
                    String(decoding: $0, as: UTF8.self)
                }
            }
            let numbers = words.prefix(3).compactMap { Int64(String(decoding: $0, as: UTF8.self)) }
            guard words.count == 4, numbers.count == 3, words[3].count >= 64 else { return nil }
            (clock, seed) = (Timestamp(milliseconds: numbers[0]), Array(words[3]))
            (pluggedDevices, sharesMemory) = (Int(numbers[1]), numbers[2] != 0)
        }

        /// The bytes on the console.
        package var line: [UInt8] {
            let end = disks.isEmpty ? "\n" : " \(disks.joined(separator: ","))\n"
            return Array("\(clock.milliseconds) \(pluggedDevices) \(sharesMemory ? 1 : 0) ".utf8) + seed
                + Array(end.utf8)
        }
    }
}
