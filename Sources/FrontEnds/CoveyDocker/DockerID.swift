internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import Crypto

extension Identifier {
    /// 64 hexadecimal digits: a hash, so that short ids differ, and then the id itself.
    var docker: String {
        String(SHA256.hash(data: Array(description.utf8)).hexadecimal.prefix(32)) + description.filter { $0 != "-" }
    }

    init?(docker text: String) {
        guard text.utf8.count == 64, let high = UInt64(text.suffix(32).prefix(16), radix: 16),
            let low = UInt64(text.suffix(16), radix: 16)
        else { return nil }
        self.init(high: high, low: low)
        guard docker == text else { return nil }
    }
}

/// Marks what the Docker API has created. Nothing else is listed as a container, or pruned.
let dockerLabel = DiscoveryLabel.container

extension Metadata {
    var isDockers: Bool { labels[dockerLabel] != nil }
    /// The labels that a client has set.
    var clientLabels: [String: String] {
        let own = [
            dockerLabel, Volume.anonymousLabel, Volume.tmpfsLabel, Volume.binderLabel, VolumeOptions.label,
            Container.updatesLabel, DiscoveryLabel.hidden, VirtualMachine.restartsAlwaysLabel,
        ]
        return labels.filter { !own.contains($0.key) }
    }
}

extension Fields {
    /// `Labels`, and ``dockerLabel``.
    func markedLabels() throws -> [String: String] { try pairs("Labels").merging([dockerLabel: ""]) { $1 } }
}

extension Array {
    /// The element whose id starts with a text. Errors: there are several.
    func identified(by prefix: String, _ id: (Element) -> String) throws -> Element? {
        let found = filter { !prefix.isEmpty && id($0).hasPrefix(prefix) }
        guard found.count < 2 else {
            throw CoveyError(.invalid, "several ids start with \(prefix)", remedy: "use more digits")
        }
        return found.first
    }
}

/// Whether a deletion was carried out. A prune passes over what is in use or gone.
func pruning(_ delete: () async throws -> Void) async throws -> Bool {
    do { try await delete() } catch let error as CoveyError where error.code == .conflict || error.code == .notFound {
        return false
    }
    return true
}
