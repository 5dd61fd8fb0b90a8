internal import CoveyAPI
package import CoveyModel
internal import GRPCCore
internal import SwiftProtobuf

extension CoveyClient { package var events: EventClient { EventClient(client: self) } }

/// Events.
package struct EventClient: ServiceClient {
    let client: CoveyClient
    var rpc: Covey_V1_Events.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    /// Events in the order of their last times.
    package func list(_ filter: EventFilter = EventFilter()) async throws -> [Event] {
        var all: [Event] = []
        var token = ""
        repeat {
            let request = Covey_V1_ListEventsRequest.with {
                ($0.tenant, $0.filter, $0.pageToken) = (tenant, Covey_V1_EventFilter(filter), token)
            }
            let answer = try await client.repeatable { try await rpc.list(request, options: options) }
            all += try answer.items.map { try Event($0) }
            token = answer.nextPageToken
        } while !token.isEmpty
        return all
    }

    /// Tells `output` of the events so far and then of each new one, until it is cancelled or the daemon goes.
    package func watch(
        _ filter: EventFilter = EventFilter(), output: @escaping @Sendable (Event) async throws -> Void
    ) async throws {
        let request = Covey_V1_WatchEventsRequest.with {
            ($0.tenant, $0.filter) = (tenant, Covey_V1_EventFilter(filter))
        }
        try await client.once {
            try await rpc.watch(request, options: streamOptions) { response in
                for try await event in response.messages { try await output(try Event(event)) }
            }
        }
    }
}
