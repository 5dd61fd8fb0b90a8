internal import CoveyClient
internal import CoveyModel
internal import Glibc

extension ExecClient {
    /// Runs a program, and kills its process group if the caller is cancelled.
    func runOrKill(
        _ vm: String, _ program: Program, options: ExecOptions,
        output: @escaping @Sendable (ExecOutput) async throws -> Void
    ) async throws -> ExecExit? {
        let id = CoveyClient.requestID()
        // The stream stays open until then: its hang-up would end the shell, whose children then get no signal.
        let stream = Task { try await run(vm, program, options: options, id: id, output: output) }
        return try await withTaskCancellationHandler {
            try await stream.value
        } onCancel: {
            Task {
                // It may have ended, or not begun.
                try? await signal(vm, exec: id, SIGKILL)
                stream.cancel()
            }
        }
    }
}
