import CoveyModel
import FoundationEssentials
import Testing

@Suite(.timeLimit(.minutes(10))) struct BoxedTests {
    private struct Record: Hashable, Codable {
        @Boxed var names: [String]
        @Boxed var note: String?
    }

    private func machine() -> VirtualMachine {
        let time = Timestamp(milliseconds: 0)
        let metadata = Metadata(id: MachineID(time: time, random: (1, 2)), name: "a", tenant: "t", createdAt: time)
        let spec = MachineSpec(image: "busybox")
        return VirtualMachine(metadata: metadata, spec: spec, status: MachineStatus())
    }

    @Test("a box is coded as its value, and nil as an absent key")
    func coding() throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        let samples = [
            #"{"names":["a"]}"#: Record(names: ["a"]), #"{"names":[],"note":"n"}"#: Record(names: [], note: "n"),
        ]
        for (text, record) in samples {
            #expect(String(decoding: try encoder.encode(record), as: UTF8.self) == text)
            #expect(try JSONDecoder().decode(Record.self, from: Data(text.utf8)) == record)
        }
    }

    @Test("changes to copies of a VM, on several threads, reach neither the original nor each other")
    func valueSemantics() async {
        let original = machine()
        await withTaskGroup { group in
            for number in 1...8 {
                group.addTask {
                    for _ in 0..<1000 {
                        var copy = original
                        copy.spec.cpus += number
                        let earlier = copy
                        copy.status.addresses.append("\(number)")
                        #expect(copy.spec.cpus == original.spec.cpus + number && copy.status.addresses == ["\(number)"])
                        #expect(earlier.status.addresses.isEmpty && earlier != copy)
                    }
                }
            }
        }
        #expect(original == machine())
    }
}
