internal import CoveySystem

/// Where QEMU's program is.
enum QEMUBinary {
    /// The program's name.
    static let name = "qemu-system-x86_64"

    /// A path that can be run: the given one, or the first in `PATH`; nil where there is none.
    static func find(_ given: String?) -> String? { findProgram(name, given: given) }
}
