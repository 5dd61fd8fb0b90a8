/// Devices that a container may use. Source: Linux, admin-guide/cgroup-v1/devices.rst.
package struct DeviceRule: Hashable, Sendable {
    /// The raw values are the kernel's.
    package enum Kind: UInt32, Sendable {
        case any = 0
        case block = 1
        case character = 2
    }

    /// The bits are the kernel's.
    package struct Access: OptionSet, Hashable, Sendable {
        package static let create: Access = Access(rawValue: 1)
        package static let read: Access = Access(rawValue: 2)
        package static let write: Access = Access(rawValue: 4)

        package let rawValue: UInt32

        package init(rawValue: UInt32) { self.rawValue = rawValue }

        /// Reads some of `rwm`; nil for anything else.
        package init?(letters: String) {
            var bits: UInt32 = 0
            for letter in letters {
                switch letter {
                case "r": bits |= Access.read.rawValue
                case "w": bits |= Access.write.rawValue
                case "m": bits |= Access.create.rawValue
                default: return nil
                }
            }
            guard bits != 0 else { return nil }
            rawValue = bits
        }
    }

    package let kind: Kind
    /// Nil is every number.
    package let major: Int32?
    package let minor: Int32?
    package let access: Access

    package init(_ kind: Kind, major: Int32?, minor: Int32?, _ access: Access) {
        self.kind = kind
        self.major = major
        self.minor = minor
        self.access = access
    }

    /// Reads `KIND MAJOR:MINOR ACCESS`, such as `c 10:* rw`; nil for anything else.
    package init?(_ text: String) {
        let kinds: [String: Kind] = ["a": .any, "b": .block, "c": .character]
        let words: [String] = text.split(separator: " ").map { String($0) }
        guard words.count == 3, let kind = kinds[words[0]], let access = Access(letters: words[2]) else { return nil }
        let numbers: [Substring] = words[1].split(separator: ":", omittingEmptySubsequences: false)
        guard numbers.count == 2, numbers.allSatisfy({ $0 == "*" || (Int32($0) ?? -1) >= 0 }) else { return nil }
        self.init(kind, major: Int32(numbers[0]), minor: Int32(numbers[1]), access)
    }
}
