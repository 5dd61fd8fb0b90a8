import CoveyModel
import Testing

@testable import CoveyBuild
@testable import CoveyServer

struct BuilderImageTests {
    @Test("the builder's image needs no host permission, unlike any other of its name")
    func preset() {
        #expect(Builder.source.isPreset(named: Builder.name))
        let other = ImageSpec.Source.debian(suite: "trixie", options: DebianOptions(packages: ["docker.io", "cron"]))
        #expect(!other.isPreset(named: Builder.name))
    }
}
