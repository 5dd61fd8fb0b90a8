package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_MachinePatch {
    package init(_ model: MachinePatch) {
        self.init()
        values = model.values.sorted { $0.key < $1.key }.map { key, value in
            .with { message in
                message.key = key
                switch value {
                case .text(let text): message.items = [text]
                case .number(let number): message.items = ["\(number)"]
                case .flag(let flag): message.items = ["\(flag)"]
                case .list(let items): message.items = items
                case .map(let entries): message.entries = entries
                }
            }
        }
        files = model.files.map { Covey_V1_MachineFile($0) }
    }
}

extension MachinePatch {
    /// Errors: ``ErrorCode/invalid``.
    package init(_ message: Covey_V1_MachinePatch) throws(CoveyError) {
        self.init()
        for value in message.values { try set(value.key, items: value.items, entries: value.entries) }
        files = try message.files.withContents()
    }
}
