internal import CoveyModel
internal import FoundationEssentials

/// The part of a container's annotation that gives it more than Docker's defaults.
private struct SavedRequest: Decodable {
    struct Host: Decodable {
        let privileged: Bool?
        let added: [String]?
        let dropped: [String]?
        let devices: [Device]?
        let deviceRules: [String]?
        let securityOptions: [String]?

        enum CodingKeys: String, CodingKey {
            case privileged = "Privileged"
            case added = "CapAdd"
            case dropped = "CapDrop"
            case devices = "Devices"
            case deviceRules = "DeviceCgroupRules"
            case securityOptions = "SecurityOpt"
        }
    }

    struct Device: Decodable {
        let path: String?

        enum CodingKeys: String, CodingKey {
            case path = "PathOnHost"
        }
    }

    let host: Host

    enum CodingKeys: String, CodingKey {
        case host = "HostConfig"
    }
}

extension Confinement {
    /// The rights that a container was created with, where only its client's request has them.
    /// Nil if they are the defaults.
    init?(requestedFor spec: MachineSpec) {
        guard let text = spec.annotations?[MachineSpec.containerAnnotation],
            let saved = try? JSONDecoder().decode(SavedRequest.self, from: Data(text.utf8))
        else { return nil }
        let host: SavedRequest.Host = saved.host
        var options: Confinement = Confinement()
        options.privileged = host.privileged ?? false
        options.addedCapabilities = Confinement.plainNames(host.added ?? [])
        options.droppedCapabilities = Confinement.plainNames(host.dropped ?? [])
        options.deviceRules = host.deviceRules ?? []
        for device in host.devices ?? [] {
            guard let path = device.path else { continue }
            options.devices.append(path == "/dev/net" ? "/dev/net/tun:rwm" : "\(path):rwm")
        }
        let security: [String] = host.securityOptions ?? []
        options.allowsAllSystemCalls =
            security.contains("seccomp=unconfined") || security.contains("seccomp:unconfined")
        guard options != Confinement() else { return nil }
        self = options
    }

    private static func plainNames(_ names: [String]) -> [String] {
        names.map { (name: String) -> String in
            let upper: String = name.uppercased()
            return upper.hasPrefix("CAP_") ? String(upper.dropFirst(4)) : upper
        }
    }
}
