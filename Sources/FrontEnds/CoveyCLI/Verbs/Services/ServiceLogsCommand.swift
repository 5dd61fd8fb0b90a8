internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// `covey service logs`.
struct ServiceLogsCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "logs", abstract: "Print the output of a service's replicas, with the VM's name before each line.",
        discussion: "Example: covey service logs -f --tail 20 web")

    @OptionGroup var global: GlobalOptions
    @Flag(name: .shortAndLong, help: "Follow new output and new replicas.") var follow = false
    @Option(help: SinceArgument.help) var since: SinceArgument?
    @Option(name: [.long, .customShort("n")], help: "Show only this many recent lines of each replica, or all.")
    var tail: LineCount?
    @Argument(help: "The service.") var name: String

    func perform(with client: CoveyClient) async throws -> Int32 {
        let first = try await client.services.get(name)
        let streams = try StandardStreams()
        let present = first.status.replicas.map(\.name)
        guard follow else {
            return try await forEach(present) { try await show($0, tail: tail?.limit, client, streams) }
        }
        try await withThrowingDiscardingTaskGroup { group in
            var seen: Set<String> = []
            while let service = try await ifFound({ try await client.services.get("\(first.metadata.id)") }) {
                for replica in service.status.replicas
                where replica.state != .unreachable && seen.insert(replica.name).inserted {
                    let lines = present.contains(replica.name) ? tail?.limit : nil
                    group.addTask { try await followReplica(replica.name, tail: lines, client, streams) }
                }
                // It polls for new replicas, whose output is then read from its start.
                try await Task.sleep(for: .seconds(1))
            }
        }
        return 0
    }

    /// The loss of one replica does not end the output of the others.
    private func followReplica(_ vm: String, tail: Int?, _ client: CoveyClient, _ streams: StandardStreams) async throws
    {
        do { try await show(vm, tail: tail, client, streams) } catch let error as CoveyError
            where [.notFound, .unavailable, .conflict, .deadline].contains(error.code)
        {
            if error.code != .notFound { Standard.error("warning: \(vm): \(error.message)\n") }
        }
    }

    private func show(_ vm: String, tail: Int?, _ client: CoveyClient, _ streams: StandardStreams) async throws {
        let open = Guarded([STDOUT_FILENO: LinePrefixer("\(vm) | "), STDERR_FILENO: LinePrefixer("\(vm) | ")])
        try await client.execs.logs(vm, follow: follow, since: since?.start(now: wallClockTime()), tail: tail) {
            chunk in
            let descriptor = chunk.stream == .stderr ? STDERR_FILENO : STDOUT_FILENO
            try await streams.write(descriptor, open.use { $0[descriptor]?.lines(chunk.bytes) ?? [] })
        }
        for (descriptor, lines) in open.use({ $0 }) { try await streams.write(descriptor, lines.rest) }
    }
}

/// Puts a text before each line, and holds back an unfinished one so that the lines of several VMs do not mix.
struct LinePrefixer: Sendable {
    /// A longer line is split.
    private static let limit = 64 << 10
    private let prefix: [UInt8]
    private var pending: [UInt8] = []

    init(_ prefix: String) { self.prefix = Array(prefix.utf8) }

    var rest: [UInt8] { pending.isEmpty ? [] : prefix + pending + [UInt8(ascii: "\n")] }

    mutating func lines(_ bytes: [UInt8]) -> [UInt8] {
        var output: [UInt8] = []
        for byte in bytes {
            if byte != UInt8(ascii: "\n") { pending.append(byte) }
            guard byte == UInt8(ascii: "\n") || pending.count >= Self.limit else { continue }
            output += prefix + pending + [UInt8(ascii: "\n")]
            pending.removeAll()
        }
        return output
    }
}
