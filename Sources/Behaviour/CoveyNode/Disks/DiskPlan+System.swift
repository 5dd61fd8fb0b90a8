internal import CoveyStorage
internal import CoveyVMM

extension DiskPlan {
    static let rootSerial = "covey-root"

    /// The first two disks of every guest.
    static func system(root: RootDisk, tools: String) -> [DiskPlan] {
        let format: Format =
            switch root.format {
            case .raw: .raw
            case .qcow2: .qcow2
            }
        var disk = DiskPlan(
            path: root.path, format: format, backing: root.backing, readOnly: false, serial: rootSerial,
            isDevice: root.isDevice)
        disk.between = root.between
        return [disk, DiskPlan(path: tools, format: .raw, readOnly: true, serial: toolsSerial)]
    }
}
