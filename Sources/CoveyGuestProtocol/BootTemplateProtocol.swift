package import CoveyModel

/// What host and guest say on the serial console, to make a boot template and to start a VM from it.
///
/// The guest boots until it would mount its root disk, releases its disks and interfaces, prints ``ready`` and reads a
/// line. The host saves it there. The line comes in each VM that is restored from it.
package enum BootTemplateProtocol {
    /// The kernel argument that asks for this.
    package static let kernelArgument = "covey.template=1"
    /// Agents that do not know the argument never print it.
    package static let ready = "boot template: waiting for the host"

    /// The line that resumes a guest: the time, and a seed that no other VM gets.
    package static func line(clock: Timestamp, seed: [UInt8]) -> [UInt8] {
        Array("\(clock.milliseconds) \(seed.hexadecimal)\n".utf8)
    }

    /// The seed is returned as its digits, which hold all of its entropy. Nil unless there are enough of them.
    package static func parse(_ line: [UInt8]) -> (clock: Timestamp, seed: [UInt8])? {
        let words = line.split { $0 <= UInt8(ascii: " ") }
        guard words.count == 2, let time = Int64(String(decoding: words[0], as: UTF8.self)), words[1].count >= 64
        else { return nil }
        return (Timestamp(milliseconds: time), Array(words[1]))
    }
}
