package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import FoundationEssentials
package import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.System`.
package struct SystemService: Covey_V1_System.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.System",
        [
            RPC("Backup", .clusterAdmin, .get("system/backup", .download)),
            RPC("GetLogLevel", .cluster((.node, .read)), .get("system/log-level")),
            RPC("SetLogLevel", .cluster((.node, .change)), .put("system/log-level")),
            RPC("RecentLog", .cluster((.node, .use)), .get("system/log")),
            RPC("Shutdown", .cluster((.node, .use), (.vm, .change)), .post("system/shutdown", .events)),
        ], models: [ModelForm(Covey_V1_LogSetting.self, LogSetting.init)])

    private static let chunk = 256 << 10
    let context: ServiceContext

    package func backup(
        request: Covey_V1_BackupRequest, response: RPCWriter<Covey_V1_BackupResponse>, context call: ServerContext
    ) async throws {
        let snapshot = try await StoreSnapshot(
            of: context.repositories.store, node: "\(context.settings.node)",
            instance: context.settings.version.instance)
        var waiting: [UInt8] = []
        try await snapshot.encoded { bytes in
            waiting += bytes
            while waiting.count >= SystemService.chunk {
                let part = waiting.prefix(SystemService.chunk)
                try await response.write(.with { $0.data = Data(part) })
                waiting.removeFirst(part.count)
            }
        }
        let rest = waiting
        try await response.write(.with { $0.data = Data(rest) })
    }

    package func getLogLevel(
        request: Covey_V1_GetLogLevelRequest, context call: ServerContext
    ) async throws -> Covey_V1_LogSetting {
        Covey_V1_LogSetting(context.controls.log())
    }

    package func setLogLevel(
        request: Covey_V1_SetLogLevelRequest, context call: ServerContext
    ) async throws -> Covey_V1_LogSetting {
        Covey_V1_LogSetting(context.controls.setLog(try LogLevel.optional(request.level, "level")))
    }

    package func recentLog(
        request: Covey_V1_RecentLogRequest, context call: ServerContext
    ) async throws -> Covey_V1_RecentLogResponse {
        guard request.lines >= 0 else { throw CoveyError(.invalid, "lines is negative") }
        return .with {
            $0.lines = context.controls.recentLog(request.lines == 0 ? .max : Int(request.lines))
        }
    }
}
