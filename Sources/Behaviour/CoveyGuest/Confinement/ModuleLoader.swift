internal import CCovey
internal import CoveySystem

/// The program that the kernel runs, with all capabilities, when it needs a module.
enum ModuleLoader {
    private static let setting: String = "/proc/sys/kernel/modprobe"

    /// Whether it runs apart from the files of the container that has booted the kernel.
    static var isApart: Bool { (try? readText(setting))?.trimmed == COVEY_LOADER_HELPER }

    /// Gives it a root with only the tools disk and the modules. A constructor in guest.c enters that.
    static func setApart() throws(SystemError) {
        for path in ["/proc", "/run/covey/tools", "/lib/modules/\(MachineBoot.kernelRelease)"] where fileExists(path) {
            try makeFolder(COVEY_LOADER_ROOT + path)
            try mountFileSystem(path, nil, COVEY_LOADER_ROOT + path, COVEY_MOUNT_BIND)
        }
        try writeSetting(setting, COVEY_LOADER_HELPER)
    }
}
