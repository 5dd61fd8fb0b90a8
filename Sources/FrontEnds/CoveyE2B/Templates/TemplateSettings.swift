internal import CoveyHTTP
internal import CoveyModel
internal import FoundationEssentials

/// How a template's VMs start. It is stored in an OCI label, so new fields must be optional.
struct TemplateSettings: Codable, Equatable, Sendable {
    static let label = "covey.e2b.template"

    var cpus: Int?
    var memory: ByteCount?
    var freeDisk: ByteCount?
    var startCommand: String?
    var readyCommand: String?

    /// Whether sandboxes begin from a snapshot, instead of booting.
    var hasSnapshot: Bool { startCommand != nil || readyCommand != nil }

    func encoded() throws -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        return try encoder.encode(self).base64EncodedString()
    }

    /// Takes the sizes that a request gives.
    mutating func resize(as body: Fields) throws {
        func size(_ key: String) throws -> ByteCount? { try body.positive(key).map { .mebibytes(min($0, 1 << 30)) } }
        cpus = try body.positive("cpuCount").map { Int($0) } ?? cpus
        memory = try size("memoryMB") ?? memory
        freeDisk = try size("minFreeDiskMb") ?? freeDisk
    }

    /// A sandbox's VM, without its name and lifetime.
    func request(image: String) -> MachineRequest { .sandbox(image: image, cpus: cpus, memory: memory) }
}
