internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `--purge` of the verbs that move data to the trash.
struct PurgeOption: ParsableArguments {
    @Flag(name: .customLong("purge"), help: "Delete the data at once, without the trash.")
    var isSet = false

    var disposal: Disposal { Disposal(purge: isSet) }
}

extension GlobalOptions {
    /// Prints what the daemon says has become of some data.
    func show(notes: [String]) { for note in notes where !quiet { Standard.error("note: \(note)\n") } }

    /// Waits for a deletion, and prints what has become of the data.
    func finish(deletion operation: Operation?, with client: CoveyClient) async throws {
        if let note = try await client.finishShowing(operation, quiet: quiet)?.status.note { show(notes: [note]) }
    }
}
