internal import CoveyAPI
package import CoveyModel
internal import GRPCCore
internal import SwiftProtobuf

extension CoveyClient { package var system: SystemClient { SystemClient(client: self) } }

/// The daemon and its host.
package struct SystemClient: ServiceClient {
    let client: CoveyClient
    var monitoring: Covey_V1_Monitoring.Client<DaemonTransport> { .init(wrapping: client.grpc) }
    var rpc: Covey_V1_System.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    /// What the daemon says of itself.
    package func version() async throws -> DaemonVersion {
        try await client.repeatable {
            DaemonVersion(try await monitoring.version(Covey_V1_VersionRequest(), options: options))
        }
    }

    /// What lies in quarantine.
    package func leaks() async throws -> [Leak] {
        try await client.repeatable {
            try await monitoring.leaks(Covey_V1_LeaksRequest(), options: options).items.map { Leak($0) }
        }
    }

    /// Gives an entry of the trash a record. Nil keeps the name or the tenant that it had.
    package func recoverLeak(_ id: String, as name: String?, in tenant: String?) async throws
        -> ResourceReference
    {
        var message = Covey_V1_RecoverLeakRequest()
        message.id = id
        if let name { message.newName = name }
        if let tenant { message.newTenant = tenant }
        let request = message
        return ResourceReference(
            try await client.once { try await monitoring.recoverLeak(request, options: options) }.resource)
    }

    /// Removes one thing from quarantine.
    package func purgeLeak(_ id: String, requestID: String = CoveyClient.requestID()) async throws {
        let request = Covey_V1_PurgeLeakRequest.with {
            $0.requestID = requestID
            $0.id = id
        }
        _ = try await client.repeatable { try await monitoring.purgeLeak(request, options: options) }
    }

    /// Stops all machines of the node since its host goes down, or takes that back. Returns what became of each.
    package func shutDownHost(within limit: Duration?, cancel: Bool) async throws -> [MachineShutdown] {
        var message = Covey_V1_ShutdownRequest()
        if let limit { message.deadline = Google_Protobuf_Duration(milliseconds: limit.wholeMilliseconds) }
        message.cancel = cancel
        return try await client.once { [request = message] in
            try await rpc.shutdown(request, options: streamOptions) { response in
                var ends: [MachineShutdown] = []
                for try await part in response.messages {
                    ends.append(
                        MachineShutdown(
                            name: part.machine.name, isDone: part.done,
                            phase: try MachinePhase(wire: part.phase, "phase"), node: part.hasNode ? part.node : nil,
                            warning: part.hasWarning ? part.warning : nil))
                }
                return ends
            }
        }
    }

    /// Streams a backup of all state. What came is a backup only where this returns.
    package func backup(_ output: @escaping @Sendable ([UInt8]) async throws -> Void) async throws {
        try await client.once {
            try await rpc.backup(Covey_V1_BackupRequest(), options: streamOptions) { response in
                for try await part in response.messages { try await output([UInt8](part.data)) }
            }
        }
    }

    /// What the daemon logs.
    package func logLevel() async throws -> LogSetting {
        try await client.once {
            try LogSetting(try await rpc.getLogLevel(Covey_V1_GetLogLevelRequest(), options: options))
        }
    }

    /// Has the daemon log from a severity on, until it ends or reads its configuration again; nil is what that says.
    package func setLogLevel(_ level: LogLevel?, requestID: String = CoveyClient.requestID()) async throws -> LogSetting
    {
        let request = Covey_V1_SetLogLevelRequest.with { ($0.requestID, $0.level) = (requestID, level.wire) }
        return try await client.repeatable { try LogSetting(try await rpc.setLogLevel(request, options: options)) }
    }

    /// At most so many of the newest lines of the daemon's log, oldest first; 0 is all that it keeps.
    package func recentLog(_ lines: Int = 0) async throws -> [String] {
        let request = Covey_V1_RecentLogRequest.with { $0.lines = Int32(clamping: lines) }
        return try await client.once { try await rpc.recentLog(request, options: options).lines }
    }

    /// What the node's disk is used for.
    package func diskUsage() async throws -> [DiskUsage] {
        try await client.repeatable {
            let response = try await monitoring.usage(Covey_V1_UsageRequest(), options: options)
            let figures = response.items + (response.hasTrash ? [response.trash] : [])
            return try figures.converted { item throws(CoveyError) in try DiskUsage(item) }
        }
    }
}
