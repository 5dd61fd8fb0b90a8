import CoveyModel
import Testing

@testable import CoveyCLI

@Suite(.timeLimit(.minutes(10))) struct MissingKernelTests {
    private let noKernel = CoveyError.notFound("kernel", "default")

    @Test("only a missing default kernel starts an import")
    func trigger() {
        let kernel = MissingKernel(request: MachineRequest(image: "busybox"), quiet: true)
        #expect(kernel.isSolvedByImport(noKernel))
        #expect(!kernel.isSolvedByImport(CoveyError.notFound("kernel", "of-the-image")))
        #expect(!kernel.isSolvedByImport(CoveyError.notFound("network", "default")))
    }

    @Test("--kernel and --dry-run never start an import")
    func exceptions() {
        var request = MachineRequest(image: "busybox")
        let planned = MissingKernel(request: request, quiet: true, dryRun: true)
        request.kernel = "default"
        let named = MissingKernel(request: request, quiet: true)
        #expect(!planned.isSolvedByImport(noKernel))
        #expect(!named.isSolvedByImport(noKernel))
    }

    @Test("a caller who may not import a kernel is told what an administrator must do")
    func denied() {
        let error = MissingKernel.explained(CoveyError(.denied, "permission denied"))
        #expect(error.code == .notFound)
        #expect(error.message.hasPrefix("there is no kernel to boot"))
        #expect(error.remedy?.contains("covey kernel share") == true)
    }

    @Test("a failed import keeps its cause and remedy, and is not reported as the command's failure")
    func failed() {
        let error = MissingKernel.explained(CoveyError.notFound("program", "apt-get", remedy: "install apt"))
        #expect(error.message.hasSuffix("program apt-get does not exist"))
        #expect(error.remedy?.hasPrefix("install apt; ") == true)
        #expect(error.relayExitCode == 125)
    }
}
