extension MachineField {
    /// Disks, mounts and first-boot files.
    static let storage: [MachineField] = [
        disk, diskLimit, volumes, shares, scratch, tmpfs, shmSize, files, userData, readOnly, claimAtStart, forkVolumes,
    ]

    package static let disk = MachineField(
        "disk", flag: "disk", Codecs.size, example: "4G",
        about: "Root disk size, such as 4G (default: 10G, sparse). It can only grow.",
        diff: .elsewhere,
        read: { $0.spec.disk }, create: { $0.disk = $1 }, update: { $0.disk = $1.new })

    package static let diskLimit = MachineField(
        "diskLimit", flag: "disk-limit", Codecs.limit("iops").orNone, example: "50M,iops=1000",
        about: "I/O limit per disk and second: SIZE[,burst=SIZE][,iops=N], or none.",
        standard: .text("none"), diff: .elsewhere,
        read: { $0.spec.diskLimit },
        create: { $0.diskLimit = $1 },
        update: { $0.diskLimit = $1.new ?? TrafficLimit() })

    package static let volumes = MachineField(
        "volumes", flag: "volume", Codecs.volumes, example: "data:/var/lib/data",
        about: "Mount a volume: NAME:PATH[:ro].",
        diff: .elsewhere,
        read: { $0.spec.declaredVolumes.filter { !$0.leaving } },
        create: { $0.volumes = $1 },
        update: { ($0.attach, $0.detach) = ($1.added, $1.removed.map(\.volume)) })

    package static let shares = MachineField(
        "shares", flag: "share", Codecs.share.list, example: "/usr/share:/mnt/share:ro",
        about: "Share a host directory or file: HOSTPATH:PATH[:ro or :nolock].",
        read: { $0.spec.shares }, create: { $0.shares = $1 })

    package static let scratch = MachineField(
        "scratch", flag: "scratch", Codecs.scratch.orUnset, example: "1G:/scratch",
        about: "Add a disk that is deleted with the VM: SIZE[:PATH] (default path: /scratch).",
        standard: .unset,
        read: { $0.spec.scratch }, create: { $0.scratch = $1 })

    package static let tmpfs = MachineField(
        "tmpfs", flag: "tmpfs", Codecs.tmpfs.unordered, example: "/cache:size=64M",
        about: "Mount a tmpfs: PATH[:OPTION,…], such as /cache:size=64m,exec.",
        read: { $0.spec.runtime?.tmpfs }, create: { $0.runtimeOptions.tmpfs = $1 })

    package static let shmSize = MachineField(
        "shmSize", flag: "shm-size", Codecs.size, example: "128M",
        about: "Size of /dev/shm (default: half of the memory).")

    package static let files = MachineField(
        "files", flag: "file", Codecs.files, example: "app.conf:/etc/app.conf:600",
        about: "Copy a file into the VM before its first start: HOST:GUEST[:MODE].",
        isExported: false,
        read: { $0.spec.files.map { HostFile("…", to: $0.path, mode: nil) } })

    package static let userData = MachineField(
        "userData", flag: "user-data", Codecs.string.matching { _, _ in true }.orUnset, example: "user-data.yaml",
        about: "File of cloud-init user data for the first boot. The image must include cloud-init.",
        isExported: false, standard: .unset,
        read: { $0.spec.files.first { $0.path == "\(HostFile.seedDirectory)/user-data" }?.path })

    package static let readOnly = MachineField(
        "readOnly", flag: "read-only", Codecs.flag, example: "true",
        about: "Mount the root file system read-only.",
        read: { $0.spec.runtime?.readOnlyRoot }, create: { $0.runtimeOptions.readOnlyRoot = $1 })

    package static let claimAtStart = MachineField(
        "claimAtStart", flag: "claim-at-start", Codecs.flag, example: "true",
        about: "Share ports and volumes with other VMs that have this option. One of them runs at a time.",
        read: { $0.spec.claimsAtStart }, create: { $0.claimsAtStart = $1 })

    package static let forkVolumes = MachineField(
        "forkVolumes", flag: "fork-volumes", Codecs.flag, example: "true",
        about: "Give each fork a copy of the writable volumes. The VM is paused while they are copied.",
        read: { $0.spec.forksVolumes }, create: { $0.forksVolumes = $1 })
}
