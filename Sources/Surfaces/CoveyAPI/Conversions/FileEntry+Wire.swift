package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_FileEntry {
    package init(_ model: FileEntry) {
        self.init()
        (path, type, size, mode) = (model.path, model.kind.rawValue, model.size, model.mode)
        (owner, group, modifiedAt, attributes) = (model.owner, model.group, .init(model.modifiedAt), model.attributes)
        if let target = model.linkTarget { linkTarget = target }
    }
}

extension FileEntry {
    package init(_ message: Covey_V1_FileEntry) throws(CoveyError) {
        self.init(path: message.path, kind: Kind(rawValue: message.type) ?? .other)
        (size, mode, owner, group) = (message.size, message.mode, message.owner, message.group)
        (modifiedAt, attributes) = (try Timestamp(message.modifiedAt), message.attributes)
        if message.hasLinkTarget { linkTarget = message.linkTarget }
    }
}

extension Covey_V1_FileEvents {
    package init(_ events: [FileEvent]) {
        self.init()
        items = events.map { event in
            .with {
                ($0.path, $0.change) = (event.path, event.change.rawValue)
                if let entry = event.entry { $0.entry = .init(entry) }
            }
        }
    }

    /// The events of kinds that this version knows.
    package func events() throws -> [FileEvent] {
        try items.compactMap { item in
            try FileEvent.Change(rawValue: item.change).map {
                FileEvent($0, item.path, entry: item.hasEntry ? try FileEntry(item.entry) : nil)
            }
        }
    }
}
