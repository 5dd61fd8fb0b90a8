package import CoveyModel

/// Converts stored JSON from the previous format to ``format``: `docs/adr/0100-format-migrations.md`.
///
/// A conversion must leave converted data as it is, because it is repeated after a kill and on every manifest that is read.
/// It names keys and fields as text, because the model's types describe only the newest format.
package struct FormatMigration: Sendable {
    /// Changes a document in place.
    package typealias Conversion = @Sendable (inout JSONValue) -> Void

    /// All migrations, oldest first. A released one never changes.
    package static let all: [FormatMigration] = [.tenantRecords, .containerNodes]

    /// The format of its result.
    package let format: Int
    /// Converts the store.
    package let records: @Sendable (inout StoredRecords) -> Void
    /// Converts the files of a daemon's root that match a pattern, such as `vms/*/run.json`.
    package let files: [String: Conversion]
    /// Converts the manifest of a VM's backup, a stack's backup, or an exported snapshot or volume.
    package let manifest: Conversion

    package init(
        to format: Int, records: @escaping @Sendable (inout StoredRecords) -> Void = { _ in },
        files: [String: Conversion] = [:], manifest: @escaping Conversion = { _ in }
    ) {
        self.format = format
        self.records = records
        self.files = files
        self.manifest = manifest
    }

    /// What a node that knows this format reports among its features.
    package var feature: String { "format-\(format)" }

    /// Decodes the manifest of a backup or an export of any release. Errors: `DecodingError`.
    package static func decode<Manifest: Decodable>(
        _: Manifest.Type, manifest bytes: [UInt8], with migrations: [FormatMigration] = all
    ) throws -> Manifest {
        var document = try RecordCoding.decode(JSONValue.self, bytes)
        for migration in migrations { migration.manifest(&document) }
        return try RecordCoding.decode(Manifest.self, RecordCoding.encode(document))
    }
}

extension JSONValue {
    /// Changes the values at a path of members, such as `machines.*.spec`, where `*` is each element of an array.
    /// A missing path changes nothing.
    package mutating func edit(at path: String, _ change: (inout JSONValue) -> Void) {
        edit(path.split(separator: ".").map(String.init)[...], change)
    }

    /// Sets a member of an object; nil removes it. Any other value stays as it is.
    package mutating func setMember(_ name: String, to value: JSONValue?) {
        guard case .object(var members) = self else { return }
        members[name] = value
        self = .object(members)
    }

    private mutating func edit(_ path: ArraySlice<String>, _ change: (inout JSONValue) -> Void) {
        guard let name = path.first else { return change(&self) }
        if name == "*", case .array(var elements) = self {
            for index in elements.indices { elements[index].edit(path.dropFirst(), change) }
            self = .array(elements)
        } else if var member = self[name] {
            member.edit(path.dropFirst(), change)
            setMember(name, to: member)
        }
    }
}
