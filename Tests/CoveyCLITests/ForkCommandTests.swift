import ArgumentParser
import CoveyModel
import Testing

@testable import CoveyCLI

@Suite(.timeLimit(.minutes(10))) struct ForkCommandTests {
    private let ids = IdentifierSource(time: { Timestamp(milliseconds: 0) })

    @Test("fork and vm fork take the same")
    func parse() throws {
        for verb in [["fork"], ["vm", "fork"]] {
            let parsed = try RootCommand.parseAsRoot(
                verb + ["--count", "3", "--name", "shop", "--timeout", "90s", "-o", "json", "web"])
            let command = try #require(parsed as? ForkCommand)
            #expect(command.count == 3 && command.name == "shop" && command.vm == "web")
            #expect(command.timeout?.duration == .seconds(90) && command.global.printed.format == .json)
            let plain = try #require(try RootCommand.parseAsRoot(verb + ["web"]) as? ForkCommand)
            #expect(plain.count == nil && plain.name == nil)
            for wrong in [["--count", "0"], ["--count", "1001"], ["--count", "many"], ["shop"]] {
                #expect(throws: (any Error).self) { try RootCommand.parseAsRoot(verb + wrong + ["web"]) }
            }
            #expect(throws: (any Error).self) { try RootCommand.parseAsRoot(verb) }
        }
    }

    @Test("it is said how long the machine stood still, and whether its memory is shared or was copied")
    func told() {
        var outcome = ForkOutcome(
            template: ids.next(), copies: [ids.next(), ids.next(), ids.next()], stoodStillMilliseconds: 312)
        #expect(outcome.told(of: "web") == "web was paused for 312 ms; its memory is shared with 3 copies")
        outcome.copiedMemory = true
        #expect(
            outcome.told(of: "web")
                == "web was paused for 312 ms; its memory was copied once into a new template, which 3 copies share")
        outcome.copies = [ids.next()]
        #expect(outcome.told(of: "web").hasSuffix("into a new template, which 1 copy shares"))
        outcome.copiedMemory = false
        outcome.stoodStillMilliseconds = nil
        #expect(outcome.told(of: "web") == "web: its memory is shared with 1 copy")
        outcome.copies = []
        #expect(outcome.told(of: "web") == "web has no copies")
    }

    @Test("a machine's lineage names what it is a copy of, and the last fork of it")
    func lineage() {
        let (template, source): (TemplateID, MachineID) = (ids.next(), ids.next())
        var machine = VirtualMachine(
            metadata: Metadata(
                id: ids.next(), name: "web-1", tenant: "default", createdAt: Timestamp(milliseconds: 0)),
            spec: MachineSpec(image: "x"), status: MachineStatus())
        #expect(machine.lineage.isEmpty)
        machine.spec.origin = MachineOrigin(machine: source, name: "web", template: ids.next())
        #expect(machine.lineage == ["forked from: web (\(source)) (pending)"])
        machine.status.beganWith = machine.spec.origin?.template
        #expect(machine.lineage == ["forked from: web (\(source))"])
        machine.status.diskLayers = 2
        #expect(machine.lineage.last == "its disk has 2 backing layers from forks and snapshots")
        machine.status.diskLayers = nil
        machine.spec.fork = ForkRequest(template: template, names: ["a", "b"])
        #expect(machine.lineage.last == "being forked: a, b")
        machine.status.forked = ForkOutcome(template: template, copies: [ids.next(), ids.next()])
        #expect(machine.lineage.last == "last fork: a, b; web-1: its memory is shared with 2 copies")
        machine.status.forked?.error = CoveyError(.exhausted, "no room")
        machine.status.forked?.copies.removeLast()
        #expect(machine.lineage.last == "last fork: 1 of 2 copies; no room")
        machine.spec.fork = ForkRequest(template: ids.next(), names: (1...9).map { "c-\($0)" })
        #expect(machine.lineage.count == 3 && machine.lineage[1] == "being forked: c-1 … c-9")
        #expect(machine.lineage.last == "last fork: 1 copies; no room")
    }
}
