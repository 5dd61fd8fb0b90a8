package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
package import GRPCCore

/// `covey.v1.Consoles`.
package struct ConsoleService: Covey_V1_Consoles.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Consoles",
        [
            RPC("Open", .tenant((.vm, .use)), .get("vms/{name}/console", .socket))
        ])

    private static let usual: Int64 = 64 << 10
    private static let longestName = 128

    let context: ServiceContext

    package func open(
        request: RPCAsyncSequence<Covey_V1_ConsoleRequest, any Error>, response: RPCWriter<Covey_V1_ConsoleResponse>,
        context call: ServerContext
    ) async throws {
        let reader = RequestReader(request)
        guard case .start(let start) = try await reader.first().request else {
            throw CoveyError(.invalid, "a console stream must begin with a start message")
        }
        guard !start.readOnly || !start.take else {
            throw CoveyError(.invalid, "a read-only client cannot take write access", remedy: "omit read_only or take")
        }
        guard !start.name.isEmpty else { throw CoveyError(.invalid, "the request does not specify a VM") }
        let machine = try await context.machine(start.tenant, start.name)
        let query = ConsoleQuery(
            readOnly: start.readOnly, takes: start.take,
            recent: start.hasRecent ? max(0, start.recent) : ConsoleService.usual, who: ConsoleService.plain(start.who))
        let input = ConsoleInputs {
            guard let message = try await reader.next() else { return nil }
            guard case .input(let bytes) = message.request else {
                throw CoveyError(.invalid, "expected an input message in a console stream")
            }
            return [UInt8](bytes)
        }
        let node = try machine.boundNode()
        try await context.gateway.console(on: node, machine, query, input: input) { output in
            try await response.write(Covey_V1_ConsoleResponse(output))
        }
    }

    /// What others see on their terminals: nothing that a terminal would obey.
    private static func plain(_ text: String) -> String {
        let shown = text.unicodeScalars.filter { $0.value >= 0x20 && !(0x7f...0x9f).contains($0.value) }
        let name = String(String.UnicodeScalarView(shown.prefix(longestName)))
        return name.isEmpty ? "somebody" : name
    }
}
