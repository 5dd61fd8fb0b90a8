internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey volume attach`.
struct VolumeAttachCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "attach", abstract: "Attach a volume to a VM.",
        discussion: """
            A volume can have one writer or any number of readers. It is hot-plugged into a running VM if the driver \
            and kernel support that, and otherwise attached at the next start.

            Example: covey volume attach data web:/var/lib/data
            """)

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The volume.")
    var volume: String

    @Argument(help: "The VM and mount point, as VM:PATH or VM:PATH:ro.")
    var place: VolumePlace

    func perform(with client: CoveyClient) async throws {
        let both = try await client.volumes.attach(
            volume, to: place.machine, at: place.path, readOnly: place.readOnly)
        let name = both.machine.metadata.name
        if both.machine.status.phase == .running {
            let change = FieldChange(field: "volumes.\(both.volume.metadata.name)", from: nil, to: place.path)
            try await LiveWait(quiet: global.quiet).wait(client, both.machine, [change])
        } else if both.machine.hasVMM, !both.machine.status.volumes.contains(both.volume.metadata.id), !global.quiet {
            Standard.error(
                "covey: vm \(name) is running and needs a restart to use the volume: covey vm restart \(name)\n")
        }
        try global.printed.mutated(both.volume, name: both.volume.metadata.name)
    }
}

/// `covey volume detach`.
struct VolumeDetachCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "detach", abstract: "Detach a volume from a VM.",
        discussion: """
            In a running VM, the volume is unmounted first. If it is busy, the command fails and reports what is using \
            it.

            Example: covey volume detach data web
            """)

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The volume.")
    var volume: String

    @Argument(help: "The VM.")
    var vm: String

    func perform(with client: CoveyClient) async throws {
        let both = try await client.volumes.detach(volume, from: vm)
        let name = both.volume.metadata.name
        var detached = both.volume
        if both.machine.spec.volumes.contains(where: { $0.volumeID == detached.metadata.id }) {
            let change = FieldChange(field: "volumes.\(name)", from: name, to: nil)
            try await LiveWait(quiet: global.quiet).wait(client, both.machine, [change])
            detached = try await client.volumes.get(name)
        }
        try global.printed.mutated(detached, name: name)
    }
}

/// `VM:PATH` or `VM:PATH:ro`.
struct VolumePlace: ExpressibleByArgument, Sendable {
    let machine: String
    let path: String
    let readOnly: Bool

    init?(argument: String) {
        guard let mount = VolumeMount(argument) else { return nil }
        machine = mount.volume
        path = mount.path
        readOnly = mount.readOnly
    }
}

extension VirtualMachine {
    /// Whether its VMM runs or is about to.
    fileprivate var hasVMM: Bool {
        switch status.phase {
        case .scheduled, .preparing, .starting, .running, .paused: true
        case .pending, .stopping, .stopped, .failed, .deleting, .unknown: false
        }
    }
}
