package import CoveyAPI
internal import CoveyModel
package import GRPCCore

/// `covey.v1.Shells`: ssh into machines.
package struct ShellService: Covey_V1_Shells.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Shells",
        [
            RPC("Open", .tenant((.vm, .use)), .get("vms/{name}/ssh", .socket))
        ])

    let machines: VirtualMachineService

    private var context: ServiceContext { machines.context }

    /// The service over what all stand on.
    init(context: ServiceContext) { machines = VirtualMachineService(context: context) }

    package func open(
        request: RPCAsyncSequence<Covey_V1_OpenShellRequest, any Error>, response: RPCWriter<Covey_V1_ExecResponse>,
        context call: ServerContext
    ) async throws {
        let reader = RequestReader(request)
        guard case .start(let start) = try await reader.first().request else {
            throw CoveyError(.invalid, "a shell stream must begin with a start message")
        }
        var access = ShellAccess(user: start.user.isEmpty ? "root" : start.user, keys: start.publicKeys)
        try access.check()
        let machine = try await machines.running(try await machines.machine(start.tenant, start.name))
        access.add(machineKeys: machine.spec.sshKeys)
        let allowed = access
        let input = ExecInputs {
            guard let message = try await reader.next() else { return nil }
            guard case .input(let input) = message.request else {
                throw CoveyError(.invalid, "expected an input message in a shell stream")
            }
            return try ExecInput(input)
        }
        try await context.gateway.shell(
            on: machine.boundNode(), machine, allowed, id: context.requestID(""), input: input
        ) { output in
            try await response.write(Covey_V1_ExecResponse(output))
        }
    }
}
