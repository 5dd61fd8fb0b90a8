internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM

/// What a VMM's user may open by a file's permissions. It is in no group that owns files.
enum Reach {
    /// Whether the bits let a user read a file, and write it.
    static func mayOpen(_ file: FileFacts, _ user: UInt32, writing: Bool) -> Bool {
        let wanted: UInt32 = writing ? 0o6 : 0o4
        return bits(file, user) & wanted == wanted
    }

    /// Errors: ``ErrorCode/unsupported`` where the user does not come to the file by its path.
    static func check(
        _ path: String, by user: UInt32, writing: Bool, what: String,
        remedy: String = "use --driver qemu, which receives open file descriptors"
    ) throws {
        var folder = parentFolder(path)
        var isReached = true
        do throws(SystemError) {
            isReached = mayOpen(try FileFacts(path), user, writing: writing)
            while isReached {
                isReached = bits(try FileFacts(folder), user) & 0o1 != 0
                if folder == "/" || folder == "." || folder.isEmpty { break }
                folder = parentFolder(folder)
            }
        } catch { throw error.coveyError.with(context: "\(what) cannot be opened") }
        guard isReached else {
            throw CoveyError(
                .unsupported,
                "cloud-hypervisor opens \(what) by path, and the VM's user \(user) has no access: \(path)",
                remedy: remedy)
        }
    }

    /// What a qcow2 file stands on is opened by the names in the files.
    static func checkBelow(_ disk: DiskPlan, by user: UInt32) throws {
        for path in disk.between + [disk.backing].compactMap({ $0 }) {
            try check(
                path, by: user, writing: false, what: "the backing file of disk \(disk.path)",
                remedy: "this disk was created for QEMU: use --driver qemu, or create a new VM, which gets a raw "
                    + "disk regardless of disk.strategy")
        }
    }

    private static func bits(_ file: FileFacts, _ user: UInt32) -> UInt32 {
        file.user == user ? file.mode >> 6 : file.group == user ? file.mode >> 3 : file.mode
    }
}
