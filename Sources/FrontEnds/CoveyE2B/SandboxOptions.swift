internal import CoveyHTTP
internal import CoveyModel

/// What a sandbox's annotation keeps of its request. It is stored, so new fields must be optional.
struct SandboxOptions: Codable, Sendable {
    let template: String
    let metadata: [String: String]
    let onExpiry: ExpiryAction
    let timeoutSeconds: Int64
    /// Whether a request resumes it.
    let resumes: Bool
    /// Whether its ports need no token.
    let isPublic: Bool
    /// The `Host` that its servers see; `${PORT}` stands for the port.
    let hostMask: String?

    /// The time to live after a request has resumed it.
    var resumedTimeout: Duration { .seconds(min(max(timeoutSeconds, 300), 365 * 86400)) }

    init(_ body: Fields) throws {
        try body.allow(
            "templateID", "timeout", "metadata", "envVars", "cpuCount", "memoryMB", "autoPause", "autoPauseMemory",
            "autoResume", "allow_internet_access", "network", "secure")
        let network = try body.object("network")
        try network.allow(
            "allowOut", "denyOut", "allowPublicTraffic", "maskRequestHost", "exposeLocalhostPorts", "rules")
        guard try network.flag("exposeLocalhostPorts", default: true) else {
            throw CoveyError.refusing("exposeLocalhostPorts=false", "set allowPublicTraffic to false")
        }
        (template, metadata) = (try body.text("templateID") ?? "base", try body.pairs("metadata"))
        onExpiry =
            try !body.flag("autoPause") ? .delete : body.flag("autoPauseMemory", default: true) ? .suspend : .stop
        (timeoutSeconds, resumes) = (
            try body.timeout().components.seconds, try body.object("autoResume").flag("enabled")
        )
        (isPublic, hostMask) = (
            try network.flag("allowPublicTraffic", default: true), try network.text("maskRequestHost")
        )
        guard hostMask?.utf8.allSatisfy({ $0 > 32 && $0 < 127 }) != false else {
            throw CoveyError(.invalid, "maskRequestHost is not a host name")
        }
    }
}
