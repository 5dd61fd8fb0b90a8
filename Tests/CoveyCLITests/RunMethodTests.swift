import ArgumentParser
import CoveyAPI
import CoveyModel
import CoveyStacks
import Testing

@testable import CoveyCLI

/// `MachineFieldTests` shows that a stack key means what its flag does.
@Suite(.timeLimit(.minutes(10))) struct RunMethodTests {
    /// Besides `run`, stacks and the API, the methods that honour each option. The others must refuse it.
    static let honoured: [String: Set<RunMethod>] = {
        let rows: [(Set<RunMethod>, String)] = [
            ([.task, .taskFromSnapshot, .pool], "label env env-file entrypoint secret secret-file"),
            ([.task, .taskFromSnapshot], "user workdir priority preemptible"),
            ([.task, .pool], "egress"),
            ([.pool], "ttl"),
            ([.task], "kernel cpus memory driver accel nested disk disk-limit volume share scratch tmpfs shm-size"),
            (
                [.task],
                "file user-data network publish network-limit hostname ssh-key ulimit sysctl no-init stop-signal"
            ),
            ([.task], "cluster-port cpu-limit read-only add-host isolated"),
            ([.task], "stop-timeout cold description node node-label tolerate strategy spread colocate"),
            ([], "restart ready health health-period health-timeout health-start-period health-failures"),
            ([], "health-successes health-action idle-stop start-at-boot on-host-shutdown no-start protect"),
            ([], "on-partition replicate max-replica-age claim-at-start fork-volumes on-expiry idle"),
        ]
        return Dictionary(
            uniqueKeysWithValues: rows.flatMap { row in row.1.split(separator: " ").map { (String($0), row.0) } })
    }()

    /// The options that need local files or an image are read by the same types in every verb.
    static let flags = MachineField.all.compactMap(\.flag).filter {
        !["file", "user-data", "env-file", "ssh-key", "entrypoint"].contains($0)
    }

    @Test("every VM option has a row, and a task has the flags that it honours")
    func coverage() throws {
        #expect(Set(MachineField.all.compactMap(\.flag)).symmetricDifference(Self.honoured.keys) == [])
        let offered = try OptionTable(TaskRunCommand.self).takesValue.keys
        for (flag, methods) in Self.honoured {
            #expect(offered.contains("--\(flag)") == methods.contains(.task), "\(flag)")
        }
    }

    @Test("an option means what it does under run, or is refused by name", arguments: flags)
    func meaning(_ flag: String) throws {
        let key = try #require(MachineField.all.first { $0.flag == flag }).key
        let methods = try #require(Self.honoured[flag])
        var words = ["--\(flag)"]
        switch key.form {
        case .flag: break
        case .text, .number, .list, .set: words.append(key.example)
        case .map: words.append(key.example.replacing(": ", with: "="))
        }
        let request = try RunCommand.parse(words + ["x"]).resolved().request
        #expect(request != MachineRequest(image: "x"))

        // The HTTP API takes the JSON form of these messages.
        let create = Covey_V1_CreateVirtualMachineRequest(request, tenant: "", requestID: "")
        #expect(try MachineRequest(create) == request)
        let submit = Covey_V1_SubmitTaskRequest(TaskRequest(request), tenant: "", requestID: "")
        #expect(try TaskRequest(submit).machine == request)

        for method in RunMethod.allCases {
            var request = request
            if method != .task { request.image = "" }
            do {
                try method.check(request)
                #expect(methods.contains(method), "\(method) ignores it")
            } catch {
                let named = error.message.split(separator: ":")[0].split { " ,()".contains($0) }
                #expect(!methods.contains(method) && named.contains("--\(flag)"), "\(method): \(error)")
            }
        }
        if methods.contains(.task) { #expect(try TaskRunCommand.parse(words + ["x"]).machineRequest() == request) }
        let pooled = try RunCommand.parse(words + ["--pool", "p"]).resolved()
        if methods.contains(.pool) {
            let claim = try pooled.claim(commandExec: nil)
            #expect(claim != PoolClaim())
            #expect([claim.labels, claim.environment] == [request.labels, request.environment])
            #expect(claim.ttl == request.ttl && claim.egress == request.egress)
        } else {
            #expect(throws: ValidationError.self) { try pooled.claim(commandExec: nil) }
        }
    }
}
