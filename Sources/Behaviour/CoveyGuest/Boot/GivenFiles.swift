internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Files that the machine's user gave it.
enum GivenFiles {
    /// Writes them, each whole or not at all, as root's, and onto the disk. Links in a path lead where they lead in the machine.
    static func write(_ files: [MachineFile]) throws(CoveyError) {
        for file in files {
            do throws(SystemError) {
                try FileWriter.makeDurableFolder(parentFolder(file.path))
                try writeFileAtomically(file.path, file.content ?? [], mode: file.mode)
            } catch {
                throw CoveyError(
                    .failure, "the file \(file.path) could not be written into the VM: \(error)",
                    remedy: "use another path, or a larger --disk")
            }
        }
    }
}
