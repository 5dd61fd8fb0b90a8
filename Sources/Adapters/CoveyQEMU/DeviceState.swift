internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Glibc

/// A machine's devices without its memory.
enum DeviceState {
    /// Far more than devices have to say.
    static let most = 64 << 20
    /// `QEVM` and the version 3.
    static let head: [UInt8] = [0x51, 0x45, 0x56, 0x4D, 0, 0, 0, 3]
    private static let subject = "the VM's device state"

    /// What stands after the head: the section's kind, and the machine's.
    static var kind: [UInt8] { [0x07] + number(7) + Array("microvm".utf8) }

    /// Reads the devices' sections of what QEMU writes of them alone, and adds the end that a QEMU wants which reads them: a
    /// description, be it of nothing. Blocks.
    static func sections(of file: SharedDescriptor) throws -> [UInt8] {
        let size = Int(try FileFacts(descriptor: file.raw).size)
        guard (head.count...most).contains(size) else {
            throw CoveyError(.corrupt, "\(subject) has an invalid size of \(size) bytes")
        }
        var state = [UInt8](repeating: 0, count: size)
        let got = try check("pread", subject) { pread(file.raw, &state, size, 0) }
        guard got == size, state.starts(with: head) else {
            throw CoveyError(.corrupt, "\(subject) is not in QEMU's format")
        }
        return state.dropFirst(head.count) + [0x06, 0, 0, 0, 0]
    }

    /// Writes the devices' sections for a QEMU that has the memory already: before them it wants to know of which kind of
    /// machine they are, and that memory was left out. Blocks. Source: QEMU 7.2, migration/savevm.c
    /// (`vmstate_configuration`, `vmstate_capabilites`, `qemu_loadvm_state`).
    static func write(_ sections: [UInt8], to file: SharedDescriptor) throws {
        let capabilities = [0x05] + text("configuration/capabilities") + number(1) + number(1) + text("x-ignore-shared")
        let state = head + kind + capabilities + sections
        let put = try check("pwrite", subject) { pwrite(file.raw, state, state.count, 0) }
        guard put == state.count else { throw CoveyError(.exhausted, "\(subject) could not be written completely") }
    }

    /// A text after its length.
    static func text(_ text: String) -> [UInt8] { [UInt8(text.utf8.count)] + Array(text.utf8) }

    private static func number(_ value: UInt8) -> [UInt8] { [0, 0, 0, value] }
}
