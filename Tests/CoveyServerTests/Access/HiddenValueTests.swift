import CoveyClient
import CoveyModel
import CoveyRepositories
import Testing

@testable import CoveyServer

@Suite("The values of variables need vm:use", .timeLimit(.minutes(5))) struct HiddenValueTests {
    /// The maps of texts, and the fields with a suspicious name, that anybody who can read their resource may see.
    private static let readable: Set<String> = [
        "APIToken.createdBy", "AppliedStack.defaults", "BackupVolume.labels", "FileEntry.attributes",
        "ImageConfiguration.labels", "ListAuditResponse.unreachable", "Metadata.labels", "Placement.nodeLabels",
        "RuntimeOptions.sysctls", "StackContents.machines", "VolumeMount.labels",
    ]
    private static let password = "hunter2"

    private func responses() throws -> [String: MessageType] {
        let types = try APITypes()
        var all: [String: MessageType] = [:]
        for method in APIServices.rules.keys where method.hasPrefix("covey.v1.") {
            all[method] = try types.method(String(method.dropFirst("covey.v1.".count))).output
        }
        return all
    }

    private func suspects(in type: MessageType) -> [String] {
        type.fields.flatMap { field -> [String] in
            let name = "\(type.name).\(field.name)"
            switch field.kind {
            case .message(let inner): return suspects(in: inner)
            case .map(.integer): return []
            case .map: return [name]
            case .string, .bytes:
                let words = ["env", "variable", "value", "content", "password", "createdby"]
                return words.contains { field.name.lowercased().contains($0) } ? [name] : []
            default: return []
            }
        }
    }

    /// A message with the password in each hidden field, at any depth.
    private func filled(_ type: MessageType) -> [UInt8] {
        var bytes: [UInt8] = type.name == "OptionValue" ? WireField(1, bytes: "env".utf8).serialized : []
        for field in type.fields {
            if let inner = field.message {
                bytes += WireField(field.number, bytes: filled(inner)).serialized
            } else if HiddenFields.names.contains("\(type.name).\(field.name)") {
                let value = Array(Self.password.utf8)
                let entry = WireField(1, bytes: "KEY".utf8).serialized + WireField(2, bytes: value).serialized
                bytes += WireField(field.number, bytes: field.isMap ? entry : value).serialized
            }
        }
        return bytes
    }

    private func hasPassword(_ bytes: [UInt8]) -> Bool {
        String(decoding: bytes, as: UTF8.self).contains(Self.password)
    }

    @Test("each field of each response that could hold a value is hidden, or is listed as readable")
    func everyField() throws {
        let all = try responses()
        let found = Set(all.values.flatMap { suspects(in: $0) })
        #expect(found.subtracting(HiddenFields.names).subtracting(Self.readable) == [])
        #expect(found.contains("MachineSpec.environment"))
    }

    @Test("no method's response keeps a hidden field")
    func everyMethod() throws {
        let shapes = try HiddenFields.ofAPI.get().responses
        var carriers: Set<String> = []
        for (method, type) in try responses() {
            let message = filled(type)
            guard hasPassword(message) else { continue }
            carriers.insert(method)
            let shape = try #require(shapes[method], "\(method)")
            let hidden = try HiddenFields.hide(in: message[...], shape)
            #expect(!hasPassword(hidden), "\(method)")
        }
        #expect(carriers == Set(shapes.keys))
        #expect(carriers.contains("covey.v1.VirtualMachines/Watch"))
    }

    @Test("a viewer gets the names, an operator the values too, and a hidden value is not stored")
    func roles() async throws {
        try await TestCluster.with(nodes: 2) { cluster in
            let viewer = try await cluster.token("viewer")
            let owner = try await cluster.token("operator")
            let machine = try await cluster.addMachine("db") {
                $0.environment = ["PASSWORD": Self.password]
                $0.program = Program(arguments: ["serve"], environment: ["OWN": Self.password])
                $0.annotations = ["docker": Self.password, "e2b": "{}"]
            }
            try await cluster.repositories.machines.updateStatus(machine.metadata.id) {
                $0.shape = MachineShape(machine.spec)
            }
            for node in 0...1 {
                let seen = try await cluster.remote(viewer, on: node) { try await $0.machines.get("db") }
                #expect(seen.spec.environment == ["PASSWORD": HiddenValue.text])
                #expect(seen.spec.program?.environment == ["OWN": HiddenValue.text])
                #expect(seen.spec.annotations == ["docker": HiddenValue.text, "e2b": "{}"])
                #expect(seen.status.shape?.environment == HiddenValue.text)
                #expect(seen.awaitingRestart == [])
            }
            let listed = try await cluster.remote(viewer) { try await $0.machines.list() }
            #expect(listed.map(\.spec.environment) == [["PASSWORD": HiddenValue.text]])
            let whole = try await cluster.remote(owner) { try await $0.machines.get("db") }
            #expect(whole.spec.environment == ["PASSWORD": Self.password])

            let error = await #expect(throws: CoveyError.self) {
                try await cluster.remote(owner) { client in
                    var change = MachineChange()
                    change.environment = ["PASSWORD": HiddenValue.text]
                    _ = try await client.machines.update("db", change)
                }
            }
            #expect(error?.message.contains("a caller without vm:use gets") == true)
        }
    }
}
