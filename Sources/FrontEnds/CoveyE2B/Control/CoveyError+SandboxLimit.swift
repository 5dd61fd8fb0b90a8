internal import CoveyModel

extension CoveyError {
    /// A quota's refusal of a sandbox in E2B's words, on which clients such as harbor wait instead of failing.
    var asSandboxLimit: CoveyError {
        guard code == .exhausted, resource?.kind == "tenant" else { return self }
        return with(context: "the quota's maximum number of concurrent sandboxes is reached")
    }
}
