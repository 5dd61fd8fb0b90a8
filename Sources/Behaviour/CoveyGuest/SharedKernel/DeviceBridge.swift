internal import CoveySystem
internal import Glibc

/// A PCI bridge in a hot-plug slot, with the devices of a shared kernel's members.
///
/// They are found by a scan and removed through sysfs. The bridge's own hot-plug controller would take seconds for each.
struct DeviceBridge {
    private static let slots = "/sys/bus/pci/slots"
    private static let devices = "/sys/bus/pci/devices"

    private let slot: String
    private let address: String
    /// The bus behind it, such as `0000:0e`.
    private let bus: String

    static var all: [DeviceBridge] {
        ((try? listFolder(slots)) ?? []).compactMap { Int($0) }.compactMap { DeviceBridge(slot: $0 - 1) }
    }

    /// Nil while the kernel sees no bridge there.
    init?(slot number: Int) {
        slot = "\(Self.slots)/\(number + 1)"
        guard let prefix = try? readText("\(slot)/address") else { return nil }
        address = prefix.trimmed + ".0"
        guard let bus = (try? listFolder("\(Self.devices)/\(address)/pci_bus"))?.first else { return nil }
        self.bus = bus
    }

    func scan() throws(SystemError) {
        let driver = "/sys/bus/pci/drivers/shpchp"
        if fileExists("\(driver)/\(address)") { try writeSetting("\(driver)/unbind", address) }
        try writeSetting("/sys/class/pci_bus/\(bus)/rescan", "1")
    }

    /// Idempotent.
    func remove(device number: Int) throws(SystemError) {
        let path = "\(Self.devices)/\(bus):\(number < 16 ? "0" : "")\(String(number, radix: 16)).0"
        if fileExists(path) { try writeSetting("\(path)/remove", "1") }
    }

    /// The VMM then removes it.
    func turnOff() throws(SystemError) { try writeSetting("\(slot)/power", "0") }
}
