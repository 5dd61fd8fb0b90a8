internal import Glibc

/// Takes from the entries of an untrusted archive what would give rights on the host, and counts that.
struct FolderLosses {
    private struct Tally {
        var count: Int = 0
        var first: String?

        mutating func add(_ parts: [[UInt8]]) {
            count += 1
            if first == nil { first = displayed(Array(parts.joined(separator: [47]))) }
        }

        func text(_ one: String, _ many: String) -> String? {
            guard let first else { return nil }
            return count == 1 ? "1 \(one): \(first)" : "\(count) \(many), the first being \(first)"
        }
    }

    private var bits: Tally = Tally()
    private var capabilities: Tally = Tally()
    private var devices: Tally = Tally()

    var notes: [String] {
        let all: [String?] = [
            bits.text("file has lost its setuid or setgid bit", "files have lost their setuid or setgid bits"),
            capabilities.text("file has lost its capabilities", "files have lost their capabilities"),
            devices.text("device was left out", "devices were left out"),
        ]
        return all.compactMap { $0 }
    }

    /// Returns false for an entry that is left out.
    mutating func admit(_ entry: inout TarEntry, _ parts: [[UInt8]]) -> Bool {
        let privileged: UInt32 = UInt32(S_ISUID | S_ISGID)
        switch entry.kind {
        case .characters, .blocks:
            devices.add(parts)
            return false
        case .file, .hardLink:
            if entry.mode & privileged != 0 { bits.add(parts) }
            entry.mode &= ~privileged
        // The bits of what cannot be executed give no rights.
        case .folder, .pipe, .link: break
        }
        if entry.attributes.contains(where: { $0.name == Array("security.capability".utf8) }) {
            capabilities.add(parts)
        }
        entry.attributes.removeAll { attribute in
            !["user.", "system.posix_acl_"].contains { attribute.name.starts(with: $0.utf8) }
        }
        return true
    }
}
