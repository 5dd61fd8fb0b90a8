package import CoveyClient
internal import CoveyHTTP
package import CoveyModel

// A root file system is read in a VM, so the host parses no guest's disk.
extension CoveyClient {
    private static let sourceLabel = "covey.layers-of"

    /// The image if it has OCI layers. Otherwise an untagged copy with one layer, which is reused until it is pruned.
    package func layered(_ image: Image) async throws -> Image {
        if image.status.origin != nil { return image }
        let copy = try await images.list().first {
            $0.metadata.labels[Self.sourceLabel] == image.contentKey && $0.status.state == .ready
        }
        if let copy { return copy }
        return try await withUnusedRoot(of: "\(image.metadata.id)") {
            try await commit($0, as: image.status.configuration.oci, labels: [Self.sourceLabel: image.contentKey])
        }
    }

    /// Gives `body` a new, stopped VM of an image, and then deletes it.
    package func withUnusedRoot<Value>(of image: String, _ body: (VirtualMachine) async throws -> Value) async throws
        -> Value
    {
        var request = MachineRequest(image: image)
        request.noStart = true
        request.networks = []
        // The TTL deletes it if this process dies.
        request.ttl = .seconds(3600)
        request.description = "Reads the files of its image."
        let created = try await machines.create(request)
        let result: Result<Value, any Error>
        do { result = .success(try await body(operations.complete(created))) } catch { result = .failure(error) }
        _ = try await Task {
            try await operations.complete(machines.delete("\(created.subject.metadata.id)", force: true))
        }.value
        return try result.get()
    }

    /// An untagged image whose one layer is a VM's root file system.
    package func commit(_ machine: VirtualMachine, as configuration: JSONValue, labels: [String: String] = [:])
        async throws -> Image
    {
        var choices = ImageChoices()
        choices.layerConfiguration = try configuration.encoded()
        return try await images.add(choices: choices, labels: labels) { try await exportRoot(of: machine, to: $0) }
    }

    /// Writes a VM's root file system as a tar archive, without its volumes and shares.
    package func exportRoot(of machine: VirtualMachine, to write: @escaping ByteSink) async throws {
        var wish = PackWish(path: "/.", isExact: true)
        wish.staysOnFileSystem = true
        try await streams.pack("\(machine.metadata.id)", wish) {
            if case .bytes(let bytes) = $0 { try await write(bytes) }
        }
    }
}

extension ImageConfiguration {
    /// The `config` object of an OCI image.
    package var oci: JSONValue {
        .fields([
            "Entrypoint": entrypoint.unlessEmpty, "Cmd": command.unlessEmpty,
            "Env": environment.map { "\($0)=\($1)" }.sorted(),
            "WorkingDir": workingDirectory ?? "", "User": user ?? "", "StopSignal": stopSignal, "Labels": labels,
            "Volumes": volumes.unlessEmpty.map(JSONValue.set),
            "ExposedPorts": exposedPorts.unlessEmpty.map(JSONValue.set),
            "Healthcheck": healthCheck?.oci,
        ])
    }
}

extension Probe {
    fileprivate var oci: JSONValue? {
        guard case .exec(let arguments) = action else { return nil }
        let unit: Int64 = 1_000_000
        return .fields([
            "Test": ["CMD"] + arguments, "Interval": periodMilliseconds * unit, "Timeout": timeoutMilliseconds * unit,
            "StartPeriod": startPeriodMilliseconds * unit, "Retries": failures,
        ])
    }
}

extension Collection {
    package var unlessEmpty: Self? { isEmpty ? nil : self }
}
