import CoveyModel
import CoveySystem
import CoveyTesting
import Foundation
import Synchronization

/// Plays Cloud Hypervisor's state machine behind the published description, and notes every request that is not in it.
/// No guest is behind it. What it answers in the wrong state is what the program's source says: 404 where there is no
/// machine, 500 otherwise, with a list of texts (vmm/src/api/http/mod.rs, `error_response`, `api_error_status_code`).
final class PretendVMM: Sendable {
    enum State: String { case created = "Created", running = "Running", paused = "Paused" }

    private struct Machine {
        var state: State?
        var config: [String: JSONValue] = [:]
        var devices: Set<String> = []
        var leaving: Set<String> = []
        var taps = 0
        var requests: [StrictRequest] = []
        var violations: [String] = []
        var refusal: (action: String, text: String)?
        var end: (@Sendable (Int32) -> Void)?
    }

    private static let table = Result { try APITable(try readText(parentFolder(#filePath) + "/api.txt")) }

    private let machine = Mutex(Machine())
    private let log: @Sendable (String) -> Void
    private let version: String

    /// A VMM without a machine. `log` takes what it writes to its event monitor.
    init(version: String = "53.0.0", log: @escaping @Sendable (String) -> Void) {
        self.version = version
        self.log = log
    }

    // MARK: what tests look at and do

    var requests: [StrictRequest] { machine.withLock { $0.requests } }
    var actions: [String] { requests.map(\.action) }
    /// What was sent that the table does not have.
    var violations: [String] { machine.withLock { $0.violations } }
    var state: State? { machine.withLock { $0.state } }
    var taps: Int { machine.withLock { $0.taps } }
    var config: JSONValue { machine.withLock { .object($0.config) } }

    /// The next request of an action is refused.
    func refuse(_ action: String, _ text: String) { machine.withLock { $0.refusal = (action, text) } }
    /// The guest powers itself off.
    func powerOff() { finish() }
    /// The guest resets itself, and is booted again.
    func reset() { for event in ["rebooting", "booting", "booted", "rebooted"] { tell("vm", event) } }
    /// The guest lets go of what it was asked for. Returns whether that is anything.
    func letGo() -> Bool {
        let gone = machine.withLock { machine in
            defer {
                machine.devices.subtract(machine.leaving)
                machine.leaving = []
            }
            return machine.leaving
        }
        for _ in gone { tell("vm", "device-removed") }
        return !gone.isEmpty
    }
    /// `body` is called with the status when it ends.
    func onEnd(_ body: @escaping @Sendable (Int32) -> Void) { machine.withLock { $0.end = body } }

    private func finish() {
        tell("vmm", "shutdown")
        machine.withLock { $0.end }?(0)
    }

    private func tell(_ source: String, _ event: String) {
        log(
            "{\n  \"timestamp\": {\n    \"secs\": 1,\n    \"nanos\": 5\n  },\n  \"source\": \"\(source)\",\n"
                + "  \"event\": \"\(event)\",\n  \"properties\": null\n}\n\n")
    }

    // MARK: the socket

    /// Answers a request.
    func answer(_ request: StrictRequest) -> (status: Int, body: [UInt8]) {
        machine.withLock { $0.requests.append(request) }
        do {
            let table = try Self.table.get()
            let checked = try table.check(method: request.method, path: request.path, body: request.body ?? [])
            // The tap is passed by SCM_RIGHTS, which OpenAPI cannot express. Source: vmm/src/api/http/http_endpoint.rs.
            guard request.descriptors == (request.action == "vm.add-net" ? 1 : 0) else {
                return violated(400, request, "\(request.descriptors) descriptors came along", ["Bad Request"])
            }
            let (status, answer) = act(request.action, checked.body ?? .null)
            if (200...299).contains(status) { try table.check(status: status, response: answer, to: checked) }
            return (status, answer == .null ? [] : Array(try JSONEncoder().encode(answer)))
        } catch {
            return violated((error as? CoveyError)?.code == .notFound ? 404 : 400, request, "\(error)", ["Bad Request"])
        }
    }

    private func violated(
        _ status: Int, _ request: StrictRequest, _ what: String, _ texts: [String]
    ) -> (Int, [UInt8]) {
        machine.withLock { $0.violations.append("\(request.method) \(request.path): \(what)") }
        return (status, Array("[\(texts.map { "\"\($0)\"" }.joined(separator: ","))]".utf8))
    }

    // MARK: the state machine

    private static func refused(_ texts: String..., status: Int = 500) -> (Int, JSONValue) {
        (status, .array((["Error from API"] + texts).map { .string($0) }))
    }
    private static let done = (204, JSONValue.null)

    private func act(_ action: String, _ body: JSONValue) -> (Int, JSONValue) {
        let refusal = machine.withLock { machine -> String? in
            guard let refusal = machine.refusal, refusal.action == action else { return nil }
            machine.refusal = nil
            return refusal.text
        }
        if let refusal { return Self.refused(refusal) }
        switch action {
        case "vmm.ping":
            return (
                200,
                .object(["version": .string(version), "build_version": .string("v\(version)"), "pid": .integer(7)])
            )
        case "vmm.shutdown":
            finish()
            return Self.done
        case "vm.create": return create(body)
        case "vm.info": return info()
        case "vm.counters":
            guard state == .running || state == .paused else {
                return Self.refused("The VM counters are not available", "VM is not running")
            }
            let names = ["read_bytes", "write_bytes", "read_ops", "write_ops"]
            let numbers = names.enumerated().map { ($1, JSONValue.integer(Int64($0 + 1))) }
            let unused = [("write_latency_min", JSONValue.large(.max))]
            let disk = JSONValue.object(Dictionary(uniqueKeysWithValues: numbers + unused))
            return (
                200,
                .object(["disk1": disk, "disk0": disk, "place2": disk, "net0": .object(["rx_bytes": .integer(9)])])
            )
        case "vm.boot": return move("could not boot", [.created: .running], ["booting", "booted"])
        case "vm.pause": return move("could not be paused", [.running: .paused], ["pausing", "paused"])
        case "vm.resume": return move("could not resume", [.paused: .running], ["resuming", "resumed"])
        case "vm.power-button":
            guard state == .running else {
                return Self.refused("Power Button could not be pressed", "VM is not running")
            }
            return Self.done
        case "vm.add-disk", "vm.add-net": return add(action == "vm.add-disk" ? "disks" : "net", body)
        case "vm.remove-device": return remove(body["id"]?.text ?? "")
        case "vm.resize-disk":
            let isKnown = machine.withLock { $0.devices.contains(body["id"]?.text ?? "") }
            return isKnown ? Self.done : Self.refused("The disk could not be resized", "Identifier not found")
        case _: return Self.refused("\(action) is not played")
        }
    }

    private func create(_ body: JSONValue) -> (Int, JSONValue) {
        guard case .object(let config) = body else { return Self.refused("no object") }
        // One device alone may have standard output. Source: vmm/src/config.rs (`ConsoleTtyMode`).
        if config["serial"]?["mode"]?.text == "Tty", config["console"]?["mode"]?.text ?? "Tty" == "Tty" {
            return Self.refused("The VM could not be created", "Console mode tty specified for both serial and console")
        }
        if config["fs"] != nil, config["memory"]?["shared"] != .bool(true) {
            return Self.refused("The VM could not be created", "Using vhost-user requires using shared memory")
        }
        return machine.withLock { machine in
            guard machine.state == nil else {
                return Self.refused("The VM could not be created", "VM is already created")
            }
            machine.state = .created
            machine.config = config
            machine.devices = Set((config["disks"]?.elements ?? []).compactMap { $0["id"]?.text })
            return Self.done
        }
    }

    private func info() -> (Int, JSONValue) {
        machine.withLock { machine in
            guard let state = machine.state else {
                return Self.refused("The VM info is not available", "VM is not created", status: 404)
            }
            var tree: [String: JSONValue] = [:]
            if state != .created { for device in machine.devices { tree[device] = .object(["id": .string(device)]) } }
            return (
                200,
                .object([
                    "config": .object(machine.config), "state": .string(state.rawValue), "device_tree": .object(tree),
                ])
            )
        }
    }

    private func move(_ failure: String, _ moves: [State: State], _ events: [String]) -> (Int, JSONValue) {
        let answer = machine.withLock { machine -> (Int, JSONValue) in
            guard let state = machine.state else {
                return Self.refused("The VM \(failure)", "VM is not created", status: 404)
            }
            guard let next = moves[state] else {
                return Self.refused("The VM \(failure)", "Invalid VM state transition from \(state.rawValue)")
            }
            machine.state = next
            return Self.done
        }
        if answer.0 == 204 { for event in events { tell("vm", event) } }
        return answer
    }

    private func add(_ kind: String, _ body: JSONValue) -> (Int, JSONValue) {
        machine.withLock { machine in
            guard let state = machine.state else {
                return Self.refused("The device could not be added", "VM is not created", status: 404)
            }
            let id = body["id"]?.text ?? "_\(kind)\(machine.devices.count)"
            guard machine.devices.insert(id).inserted else {
                return Self.refused("The device could not be added", "Identifier \(id) is not unique")
            }
            machine.config[kind] = .array((machine.config[kind]?.elements ?? []) + [body])
            if kind == "net" { machine.taps += 1 }
            return state == .created ? Self.done : (200, .object(["id": .string(id), "bdf": .string("0000:00:06.0")]))
        }
    }

    private func remove(_ id: String) -> (Int, JSONValue) {
        machine.withLock { machine in
            guard machine.state != nil, machine.devices.contains(id) else {
                return Self.refused("The device could not be removed", "Unknown device id \(id)")
            }
            machine.leaving.insert(id)
            return Self.done
        }
    }
}
