import CoveyModel
import CoveySystem
import Testing

@testable import CoveyNode

@Suite("The journals of execs")
struct JournalPathTests {
    @Test("an exec's id cannot name a path outside its VM's logs")
    func contained() async throws {
        try await Rig.with { rig in
            let (id, exec) = (MachineID(high: 1, low: 2), "x/../../other")
            let path = rig.layout.journal(id, exec: exec)
            #expect(parentFolder(path) == rig.layout.logs(id))
            try makeFolder(path)
            #expect(try rig.layout.recordedExecs(id) == [exec])
            try removeTree(rig.layout.folder(id))
        }
    }
}
