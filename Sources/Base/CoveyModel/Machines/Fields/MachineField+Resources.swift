extension MachineField {
    /// The image and the virtual hardware.
    static let resources: [MachineField] = [image, kernel, cpus, cpuLimit, memory, driver, accel, nested]

    package static let image = MachineField(
        "image", flag: nil, Codecs.string, example: "debian",
        about: "The image.",
        isRequired: true,
        read: { $0.spec.image }, create: { $0.image = $1 })

    package static let kernel = MachineField(
        "kernel", flag: "kernel", Codecs.string, example: "6.1.0-42-cloud-amd64",
        about: "Kernel to boot instead of the default one.",
        isExported: false, diff: .elsewhere,
        read: { $0.spec.nextKernel?.name ?? $0.spec.kernel }, create: { $0.kernel = $1 }, update: { $0.kernel = $1.new }
    )

    package static let cpus = MachineField(
        "cpus", flag: "cpus", Codecs.number(1...1024), example: "2",
        about: "Number of virtual CPUs.",
        diff: .elsewhere,
        read: { $0.spec.cpus }, create: { $0.cpus = $1 }, update: { $0.cpus = $1.new })

    package static let cpuLimit = MachineField(
        "cpuLimit", flag: "cpu-limit", FieldCodec<CPULimit>.text { CPULimit($0) }.orUnset, example: "0.5",
        about: "Limit the VM's CPU time to this many CPUs, such as 0.5.",
        standard: .unset,
        read: { $0.spec.cpuLimit }, create: { $0.cpuLimit = $1 })

    package static let memory = MachineField(
        "memory", flag: "memory", Codecs.size, example: "512M",
        about: "Memory size, such as 512M.",
        diff: .elsewhere,
        read: { $0.spec.memory }, create: { $0.memory = $1 }, update: { $0.memory = $1.new })

    package static let driver = MachineField(
        "driver", flag: "driver", Codecs.choice(DriverChoice.self), example: "qemu",
        about: "The VMM: auto takes Firecracker where it fits, and cloud-hypervisor is experimental.",
        diff: .elsewhere,
        read: { $0.spec.driverChoice }, create: { $0.driver = $1 })

    package static let accel = MachineField(
        "accel", flag: "accel", Codecs.choice(Accelerator.self), example: "tcg",
        about: "The accelerator.",
        standard: .text("auto"),
        read: { $0.spec.accel }, create: { $0.accel = $1 })

    package static let nested = MachineField(
        "nested", flag: "nested", Codecs.flag, example: "true",
        about: "Let a guest under KVM run VMs of its own.",
        read: { $0.spec.nested }, create: { $0.nested = $1 })
}
