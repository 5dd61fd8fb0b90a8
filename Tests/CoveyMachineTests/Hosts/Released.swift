import CoveyModel
import CoveySystem
import FoundationEssentials

/// The releases in `Compatibility/`, and the comparison with the JSON that they wrote.
enum Released {
    static let directory = "\(Programs.checkout)/Compatibility"

    /// Oldest first.
    static func commits() throws -> [String] {
        try readText("\(directory)/releases.txt").split(separator: "\n").map(String.init)
    }

    static func json(_ bytes: [UInt8]) throws -> JSONValue {
        try JSONDecoder().decode(JSONValue.self, from: Data(bytes))
    }

    /// The keys and values of `old` that `new` lacks.
    static func lost(_ old: JSONValue, _ new: JSONValue?, at place: String) -> [String] {
        switch (old, new) {
        case (.object(let members), .object):
            members.flatMap { lost($1, new?[$0], at: "\(place).\($0)") }
        case (.array(let items), .array(let others)) where items.count == others.count:
            zip(items, others).flatMap { lost($0, $1, at: "\(place)[]") }
        // A restore renumbers revisions, and unpacking changes how many blocks a file takes.
        case (.integer, .integer) where ["evision", "llocated"].contains(where: place.hasSuffix): []
        // The node records the current boot of its host, which is not the one that the sample was taken in.
        case (.string, .string) where place.hasSuffix(".status.bootID"): []
        case _: old == new ? [] : ["\(place): \(old) became \(String(describing: new))"]
        }
    }
}
