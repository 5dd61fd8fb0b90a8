import CoveyHTTP
import CoveyModel
import Testing

@testable import CoveyBuild
@testable import CoveyDocker

@Suite struct StreamTests {
    @Test("a run that the watch has skipped has its events, and a fork has none")
    func events() throws {
        let now = Timestamp(milliseconds: 0)
        var machine = VirtualMachine(
            metadata: Metadata(
                id: MachineID(high: 1, low: 2), name: "a", tenant: "default", labels: [dockerLabel: ""], createdAt: now),
            spec: MachineSpec(image: "app"), status: MachineStatus(phase: .stopped))
        func events(_ change: (inout MachineStatus) -> Void) throws -> [String] {
            let old = Container(machine)
            change(&machine.status)
            return ContainerEvent.between(old, try #require(Container(machine)), at: now).map {
                $0.action + ($0.exitCode.map { " \($0)" } ?? "")
            }
        }
        #expect(
            try events { ($0.observedStart, $0.lastEnd, $0.exitCode) = (1, .programExited, 3) } == ["start", "die 3"])
        #expect(
            try events { ($0.observedStart, $0.phase, $0.lastEnd, $0.exitCode) = (2, .running, nil, nil) } == ["start"])
        let kept = SuspendedRun(runGeneration: 1, at: now, size: ByteCount(0), template: TemplateID(high: 1, low: 1))
        #expect(try events { ($0.phase, $0.suspended) = (.stopped, kept) } == [])
        #expect(try events { ($0.phase, $0.suspended, $0.runGeneration) = (.running, nil, 2) } == [])
        #expect(try events { $0.phase = .deleting } == ["die 137"])
        #expect(MachineID(docker: machine.metadata.id.docker) == machine.metadata.id)
    }

    @Test(
        "a build's image is found however the bytes are split, and the bytes pass unchanged", arguments: [1, 7, 1000])
    func solve(size: Int) {
        func field(_ tag: UInt8, _ bytes: some Collection<UInt8>) -> [UInt8] { [tag, UInt8(bytes.count)] + bytes }
        let id = "sha256:" + String(repeating: "a", count: 64)
        let message: [UInt8] = ["containerimage.digest": id, "image.name": "a,b:1"].flatMap {
            field(10, field(10, $0.utf8) + field(18, $1.utf8))
        }
        var wire: [UInt8] = [0, 0, UInt8(message.count + 5), 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, UInt8(message.count)]
        wire += message + [0, 0, 0, 1, 5, 0, 0, 0, 3]
        var tap = BuildKitTap()
        let results = stride(from: 0, to: wire.count, by: size).flatMap {
            tap.fromBuilder(Array(wire[$0...].prefix(size)))
        }
        #expect(
            results.map(\.id.description) == [id] && results.flatMap(\.names).map(\.familiar) == ["a:latest", "b:1"])
        #expect(tap.takeOutput() == wire)
    }

    @Test(
        "a message of the builder that is cut off or absurd is an error",
        arguments: ["2\r\n[]\r\n", "5\r\n[]", "-1\r\n", "ffffffffffffffffff\r\n"])
    func cutOff(body: String) async throws {
        let head = "PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"
        var whole = try await MessageReader(first: Array("\(head)1\r\n[\r\n1\r\n]\r\n0\r\n\r\n".utf8)) { nil }
        #expect(try await whole.json() == .array([]))
        var broken = try await MessageReader(first: Array((head + body).utf8)) { nil }
        await #expect(throws: CoveyError.self) { try await broken.json() }
    }

    @Test("only the whole detach sequence is held back")
    func detach() throws {
        var keys = try DetachSequence(nil)
        #expect(keys.filter([1, 16]) == [1])
        #expect(keys.filter([2, 16, 16, 17, 3]) == [16, 2, 16])
        #expect(keys.isComplete)
    }
}
