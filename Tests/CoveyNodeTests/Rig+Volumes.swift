import CoveyModel
import CoveyRepositories
import CoveySystem
import Testing

extension Rig {
    /// The file of a simulated volume.
    func path(_ volume: VolumeID) -> String { "\(folder)/volumes/\(volume)" }

    /// A volume whose data begins with a text.
    func addVolume(_ name: String, holding text: String) async throws -> VolumeMount {
        let made = try await repositories.volumes.create(
            .standard, name: name, spec: VolumeSpec(size: .mebibytes(16)), node: node, requestID: "volume-\(name)")
        #expect(try await wait(made.operation).status.state == .succeeded)
        let mount = VolumeMount(volume: name, volumeID: made.volume.metadata.id, path: "/\(name)")
        try write(text, to: mount)
        return mount
    }

    /// Writes in place, as a VMM does.
    func write(_ text: String, to mount: VolumeMount) throws {
        let file = try openFile(path(try #require(mount.volumeID)), .writeOnly)
        try writeAll(file.raw, Array(text.utf8) + [0])
    }

    /// The text that a volume begins with.
    func read(_ mount: VolumeMount) throws -> String {
        let file = try openFile(path(try #require(mount.volumeID)), .readOnly)
        return String(decoding: try SparseFile.read(file.raw, at: 0, count: 64).prefix { $0 != 0 }, as: UTF8.self)
    }

    /// Waits for an operation that must succeed.
    func complete(_ operation: CoveyModel.Operation?) async throws {
        let status = try await wait(try #require(operation)).status
        try #require(status.state == .succeeded, "\(String(describing: status.error))")
    }
}
