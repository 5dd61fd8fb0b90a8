package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_SuspendedRun {
    /// A suspended run as the API shows it.
    package init(_ model: SuspendedRun) {
        self.init()
        runGeneration = model.runGeneration
        at = Google_Protobuf_Timestamp(model.at)
        size = model.size.bytes
        if let template = model.template { self.template = template.description }
        copiesMemory = model.copiesMemory
    }
}

extension SuspendedRun {
    /// Reads a suspended run. Errors: ``ErrorCode/invalid``.
    package init(_ message: Covey_V1_SuspendedRun) throws(CoveyError) {
        self.init(
            runGeneration: message.runGeneration, at: try Timestamp(message.at), size: ByteCount(message.size),
            template: message.hasTemplate ? try TemplateID(wire: message.template, "suspended.template") : nil,
            copiesMemory: message.copiesMemory)
    }
}
