internal import CoveyClient
internal import CoveyModel
internal import FoundationEssentials

/// An image that a template build has made. Each tag is a record of its own.
struct BuiltTemplate: Sendable {
    /// On the record.
    static let buildLabel = "covey.e2b.build"

    let image: Image
    var settings: TemplateSettings

    init?(_ image: Image) {
        guard image.status.state == .ready,
            let data = image.status.configuration.labels?[TemplateSettings.label].flatMap({ Data(base64Encoded: $0) }),
            let settings = try? JSONDecoder().decode(TemplateSettings.self, from: data)
        else { return nil }
        self.image = image
        self.settings = settings
    }

    /// Nil while it is untagged.
    var name: TemplateName? { TemplateName(image: image.metadata.name) }
    /// An image that was tagged with another command has none.
    var buildID: String { image.metadata.labels[Self.buildLabel] ?? "\(image.metadata.id)" }
    /// Whether the record only keeps a build whose tag has moved on. Its tag is the build's id.
    var isSuperseded: Bool { name?.tag == buildID.lowercased() }
    /// The same for the same content, so that an unchanged build finds it.
    var snapshot: String { "e2b-\(image.contentKey.suffix(24))" }

    var request: MachineRequest {
        var vm = settings.request(image: name?.image ?? "\(image.metadata.id)")
        vm.disk = settings.freeDisk.map { ByteCount(min($0.bytes, 1 << 50) + (image.status.size?.bytes ?? 0)) }
        return vm
    }
}
