package import CoveyModel
internal import Crypto

extension VirtualMachine {
    /// Its interfaces with all their DNS aliases. A container also has its short id, its bare name, and each with the network's.
    package var namedNetworks: [NetworkAttachment] {
        guard metadata.labels[Self.containerLabel] != nil else { return spec.networks }
        let shortID = SHA256.hash(data: Array("\(metadata.id)".utf8)).hexadecimal.prefix(12)
        return spec.networks.map { attachment in
            var named = attachment
            named.aliases.append(String(shortID))
            // The default network has no names in Docker.
            if attachment.network != Networks.defaultName {
                if !named.aliases.contains(metadata.name) { named.aliases.append(metadata.name) }
                named.aliases += named.aliases.map { "\($0).\(attachment.network)" }
            }
            return named
        }
    }
}
