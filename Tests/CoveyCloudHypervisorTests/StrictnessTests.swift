import CoveyModel
import CoveySystem
import Synchronization
import Testing

@testable import CoveyCloudHypervisor

/// The server of these tests refuses what the real one would: without that, they would prove nothing.
@Suite("Cloud Hypervisor: the strict server", .timeLimit(.minutes(10)))
struct StrictnessTests {
    private static func ask(
        _ vmm: PretendVMM, _ method: String, _ action: String, _ body: String? = nil, descriptors: Int = 0
    ) -> Int {
        vmm.answer(
            StrictRequest(
                method: method, path: "/api/v1/\(action)", body: body.map { Array($0.utf8) }, descriptors: descriptors)
        ).status
    }

    private static let config = #"{"payload":{"kernel":"/k"},"console":{"mode":"Off"},"serial":{"mode":"Tty"}}"#

    @Test(
        "what is not described is refused and noted",
        arguments: [
            ("GET", "vm.create", config, 0), ("PUT", "vm.nothing", "{}", 0), ("PUT", "vm.boot", "{}", 0),
            ("PUT", "vm.create", #"{"cpus":{"boot_vcpus":1,"max_vcpus":1}}"#, 0),
            ("PUT", "vm.create", #"{"payload":{"kernel":"/k"},"colour":1}"#, 0),
            ("PUT", "vm.create", #"{"payload":{"kernel":"/k"},"cpus":{"boot_vcpus":0,"max_vcpus":1}}"#, 0),
            ("PUT", "vm.create", #"{"payload":{"kernel":7}}"#, 0),
            ("PUT", "vm.create", #"{"payload":{"kernel":"/k"},"console":{"mode":"Loud"}}"#, 0),
            ("PUT", "vm.create", config, 1), ("PUT", "vm.add-disk", #"{"id":"x"}"#, 1),
            ("PUT", "vm.add-net", #"{"id":"x"}"#, 2), ("PUT", "vm.add-net", #"{"id":"x"}"#, 0),
        ])
    func refusals(method: String, action: String, body: String, descriptors: Int) {
        let vmm = PretendVMM { _ in }
        #expect([400, 404].contains(Self.ask(vmm, method, action, body, descriptors: descriptors)))
        #expect(vmm.violations.count == 1)
    }

    @Test("the wrong order is answered as the real one does, and is no fault of the request")
    func order() {
        let told = Mutex<[String]>([])
        let vmm = PretendVMM { text in told.withLock { $0.append(text) } }
        #expect(Self.ask(vmm, "PUT", "vm.boot") == 404)
        #expect(Self.ask(vmm, "GET", "vm.info") == 404)
        #expect(Self.ask(vmm, "PUT", "vm.create", Self.config) == 204)
        #expect(Self.ask(vmm, "PUT", "vm.create", Self.config) == 500)
        #expect(Self.ask(vmm, "PUT", "vm.pause") == 500)
        #expect(Self.ask(vmm, "PUT", "vm.power-button") == 500)
        #expect(Self.ask(vmm, "PUT", "vm.resume") == 500)
        #expect(Self.ask(vmm, "PUT", "vm.boot") == 204)
        #expect(Self.ask(vmm, "PUT", "vm.boot") == 500)
        #expect(Self.ask(vmm, "PUT", "vm.remove-device", #"{"id":"x"}"#) == 500)
        #expect(Self.ask(vmm, "PUT", "vm.resize-disk", #"{"id":"x","desired_size":1}"#) == 500)
        #expect(Self.ask(vmm, "GET", "vm.info") == 200)
        #expect(vmm.violations == [])
        #expect(EventLog.names(in: Array(told.withLock { $0.joined() }.utf8)) == ["vm.booting", "vm.booted"])
    }

    @Test("a refusal is told by its texts, however it comes")
    func reasons() {
        #expect(CloudHypervisorAPI.reason([]) == nil)
        #expect(CloudHypervisorAPI.reason(Array(#"["Error from API","a","b"]"#.utf8)) == "a: b")
        #expect(CloudHypervisorAPI.reason(Array(#"["Not Found"]"#.utf8)) == "Not Found")
        #expect(CloudHypervisorAPI.reason(Array("plain\nwords".utf8)) == "plainwords")
    }
}
