import CoveyModel
import CoveySystem
import Testing

@testable import CoveyArtifacts

@Suite(.timeLimit(.minutes(10))) struct DebianArchiveTests {
    @Test("the kernel is downloaded without the host's apt sources, as on Ubuntu")
    func isolated() async throws {
        try await withScratch { folder in
            let mirror = try await DebianMirrors.host().repositories.first { !$0.release.hasSuffix("-security") }
            let archive = try await DebianArchive.isolated(
                in: "\(folder)/apt", mirror: mirror?.uri, pool: BlockingPool())
            let package = try await DebianKernelPackage.download(into: folder, from: archive)
            #expect(package.image.contains("/linux-image-6.1.") && package.parts.isEmpty)
            #expect(try listFolder("\(folder)/apt/lists").contains { $0.hasSuffix("bookworm_InRelease") })
        }
    }

    @Test("an unusable mirror gives an error that names the setting")
    func badMirror() async throws {
        try await withScratch { folder in
            let archive = try await DebianArchive.isolated(
                in: "\(folder)/apt", mirror: "file:\(folder)/missing", pool: BlockingPool())
            let error = await #expect(throws: CoveyError.self) {
                try await DebianKernelPackage.download(into: folder, from: archive)
            }
            #expect(error?.code == .unavailable)
            #expect(error?.remedy?.contains("image.mirror") == true)
        }
    }
}
