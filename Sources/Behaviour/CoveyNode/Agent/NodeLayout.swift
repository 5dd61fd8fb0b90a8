package import CoveyModel
internal import CoveySystem

/// Where a node keeps what. Everything of a run carries the machine's id and the run generation.
package struct NodeLayout: Hashable, Sendable {
    /// Machines' disks, handles and logs; survives a reboot.
    package var machines: String
    /// What may vanish at a reboot: sockets, the guest memories.
    package var run: String
    /// What clients send and catalogs give until it is an image or a kernel; below it nothing else lies.
    package var uploads: String

    /// A layout from its folders; without one of their own, uploads lie with what may vanish.
    package init(machines: String, run: String, uploads: String? = nil) {
        self.machines = machines
        self.run = run
        self.uploads = uploads ?? "\(run)/spool"
    }

    /// All that a machine keeps.
    package func folder(_ id: MachineID) -> String { "\(machines)/\(id)" }
    /// The root disk, without the extension that its strategy gives it.
    package func disk(_ id: MachineID) -> String { "\(folder(id))/root" }
    /// The scratch disk.
    package func scratch(_ id: MachineID) -> String { "\(folder(id))/scratch.img" }
    /// The machine's host key: its public half as a line, then the private key file. A secret.
    package func hostKey(_ id: MachineID) -> String { "\(folder(id))/ssh-host-key" }
    /// The handle of the run that goes on.
    package func handle(_ id: MachineID) -> String { "\(folder(id))/handle.json" }
    /// The handle of the ``CopyGuest``, from before its launch until it is gone.
    func copyGuestHandle(_ id: MachineID) -> String { "\(folder(id))/copy-guest.json" }
    /// What the run was begun with, as a ``RunRecord``.
    package func runRecord(_ id: MachineID) -> String { "\(folder(id))/run.json" }
    /// The tools disk of a run that went on with kept memory.
    func tools(_ id: MachineID) -> String { "\(folder(id))/tools.ext4" }
    /// The memory of a suspended machine, as ``KeptMemory``.
    package func suspended(_ id: MachineID) -> String { "\(folder(id))/suspended" }
    /// What copies of machines begin with, while they are made.
    var templates: String { "\(machines)/.templates" }
    /// The devices of a template, as ``KeptMemory``.
    package func template(_ id: TemplateID) -> String { "\(templates)/\(id)" }
    /// The disk of a template: what it stands on is what its copies stand on.
    func templateDisk(_ id: TemplateID) -> String { "\(templates)/\(id).root" }
    /// The files of ``BootTemplates``.
    var bootTemplates: String { "\(machines)/.boot-templates" }
    /// Copies of the VMs of other nodes, as ``StoredCopy``.
    var copies: String { "\(machines)/.copies" }
    /// The ``VolumeCopies`` of other nodes' volumes.
    var volumeCopies: String { "\(machines)/.volume-copies" }
    /// The entries of the ``Trash``, except volumes.
    var trash: String { "\(machines)/.trash" }
    /// The ``DataNotes``, the state of the ``NodeInventory``, and incoming volumes and snapshots.
    var inventory: String { "\(machines)/.inventory" }
    /// The files of ``DiskCopies``.
    var diskCopies: String { "\(machines)/.disk-copies" }
    /// The private host directories of the copies that test backups.
    var drills: String { "\(machines)/.drills" }
    /// Snapshots of machines.
    var snapshots: String { "\(machines)/.snapshots" }
    /// The memory of a snapshot, as ``KeptMemory``.
    func snapshot(_ id: TemplateID) -> String { "\(snapshots)/\(id)" }
    /// The disk of a snapshot, as that of a template.
    func snapshotDisk(_ id: TemplateID) -> String { "\(snapshots)/\(id).root" }
    /// The directory of a snapshot's copies of volumes.
    func snapshotVolumes(_ id: TemplateID) -> String { "\(snapshots)/\(id).volumes" }
    /// Where a ``VolumeRevert`` stages a VM's volumes.
    func revert(_ id: MachineID) -> String { "\(folder(id))/revert" }
    /// What several root disks stand on.
    var layers: String { "\(machines)/.layers" }
    /// The layer that the disk of a run became for a template, without an extension.
    func layer(_ id: TemplateID, run: Int64) -> String { "\(layers)/\(id)-\(run)" }
    /// Console and program output.
    package func logs(_ id: MachineID) -> String { "\(folder(id))/logs" }
    /// The serial console.
    package func console(_ id: MachineID) -> String { "\(logs(id))/console.log" }
    /// What a program wrote, as a ``Journal``.
    ///
    /// Clients and guests choose the ids of execs. A slash is stored as a space, which no request id has.
    package func journal(_ id: MachineID, exec: String) -> String {
        "\(logs(id))/exec-" + String(decoding: exec.utf8.map { $0 == 47 || $0 == 0 ? 32 : $0 }, as: UTF8.self)
    }
    /// The execs that have a journal. Blocks.
    func recordedExecs(_ id: MachineID) throws -> [String] {
        guard fileExists(logs(id)) else { return [] }
        return try listFolder(logs(id)).filter { $0.hasPrefix("exec-") }.map {
            String($0.dropFirst(5)).replacing(" ", with: "/")
        }
    }
    /// Where a journal goes whose machine is gone while somebody still reads it.
    func leftJournal() -> String { "\(machines)/\(NodeLayout.leftPrefix)\(UInt64.random(in: .min ... .max))" }
    /// How the names of such journals begin.
    static let leftPrefix = ".left-"
    /// The logs and collected files of tasks, as ``TaskOutputs``.
    var tasks: String { "\(machines)/.tasks" }
    /// Names the attempt that a VM runs, for when the VM's record is gone.
    func taskMarker(_ id: MachineID) -> String { "\(folder(id))/task" }
    /// A cluster node's ``NodeHealth/LastEpoch``.
    var lastEpoch: String { "\(run)/epoch.json" }
    /// The sockets of runs.
    package var runs: String { "\(run)/vm" }
    /// The sockets of one run. It takes the tail of the id: socket paths end at 107 bytes.
    package func runFolder(_ id: MachineID, _ generation: Int64) -> String { "\(runs)/\(id.tail(12))-\(generation)" }
    /// The records and sockets of shared kernels. The name is short, as socket paths are limited.
    var kernels: String { "\(run)/sk" }
    func kernel(_ id: String) -> String { "\(kernels)/\(id)" }
    /// The tmpfs that held guest memories under older daemons.
    package var memory: String { "\(run)/memory" }
    /// The memory of one run.
    package func memoryFile(_ id: MachineID, _ generation: Int64) -> String { "\(memory)/\(id)-\(generation)" }

    /// Folders that must be there before the first machine, with their modes.
    package var folders: [(path: String, mode: UInt32)] {
        [
            (machines, 0o700), (templates, 0o700), (snapshots, 0o700), (layers, 0o700), (run, 0o700), (runs, 0o700),
            (memory, 0o711), (copies, 0o700), (tasks, 0o700), (inventory, 0o700), (diskCopies, 0o700), (kernels, 0o700),
        ]
    }
}
