internal import CoveyModel
internal import Foundation

/// What cannot be measured through the command line. `Benchmarks/run` calls it and makes figures of its answers:
/// one JSON object on standard output.
@main
enum CoveyBench {
    static func main() async {
        do {
            let arguments = Array(CommandLine.arguments.dropFirst())
            let answer: [String: [Double]]
            switch (arguments.first, arguments.dropFirst().count) {
            case ("interfaces", 3):
                answer = try await InterfaceCost(
                    directory: arguments[1], others: try number(arguments[2]), rounds: try number(arguments[3])
                ).run()
            case ("scheduler", 2):
                answer = try await SchedulerRate(nodes: try number(arguments[1]), rounds: try number(arguments[2]))
                    .run()
            case ("placements", 3):
                answer = try await PlacementRate(
                    place: arguments[1], machines: try number(arguments[2]), rounds: try number(arguments[3])
                ).run()
            case ("service-steps", 2):
                answer = try await ServiceSteps(place: arguments[1], rounds: try number(arguments[2])).run()
            case ("task-rate", 3):
                answer = try await TaskRate(
                    folder: arguments[1], queued: try number(arguments[2]), hasAgent: arguments[3] == "agent"
                ).run()
            case ("compare-reads", 5):
                let (ours, other) = (
                    RemoteCalls(socket: arguments[1], port: try number(arguments[2]), tenant: "a"),
                    RemoteCalls(socket: arguments[3], port: try number(arguments[4]), tenant: "a")
                )
                answer = try await ours.compare(with: other, rounds: try number(arguments[5]))
            case ("http", 4):
                let grpc = RemoteCalls(socket: arguments[1], port: try number(arguments[2]), tenant: "default")
                answer = try await HTTPCalls(grpc: grpc, port: try number(arguments[3]))
                    .costs(rounds: try number(arguments[4]))
            case ("remote", 5):
                let calls = RemoteCalls(socket: arguments[2], port: try number(arguments[3]), tenant: arguments[4])
                let count = try number(arguments[5])
                if arguments[1] == "flood" { return try await calls.flood(loops: count) }
                answer = try await arguments[1] == "costs" ? calls.costs(rounds: count) : calls.latencies(calls: count)
            default:
                throw CoveyError(
                    .invalid, "unknown arguments",
                    remedy: """
                        covey-bench interfaces DIRECTORY OTHERS ROUNDS \
                        | scheduler NODES ROUNDS | placements ADDRESS VMS ROUNDS | service-steps ADDRESS ROUNDS \
                        | task-rate FOLDER QUEUED agent|none \
                        | compare-reads SOCKET PORT SOCKET PORT ROUNDS | http SOCKET PORT HTTP-PORT ROUNDS \
                        | remote costs|latencies|flood SOCKET PORT TENANT COUNT
                        """)
            }
            let encoder = JSONEncoder()
            encoder.outputFormatting = [.sortedKeys]
            print(String(decoding: try encoder.encode(answer), as: UTF8.self))
        } catch {
            FileHandle.standardError.write(Data("error: \(error)\n".utf8))
            exit(1)
        }
    }

    private static func number(_ text: String) throws -> Int {
        guard let number = Int(text), number > 0 else {
            throw CoveyError(.invalid, "\"\(text)\" is not a positive number")
        }
        return number
    }
}

/// How long something takes, in seconds.
func seconds(_ body: () async throws -> Void) async rethrows -> Double {
    let taken = try await ContinuousClock().measure { try await body() }
    return Double(taken.components.seconds) + Double(taken.components.attoseconds) * 1e-18
}
