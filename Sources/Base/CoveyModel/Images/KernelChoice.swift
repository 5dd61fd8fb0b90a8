/// A kernel by its name and id.
package struct KernelChoice: Hashable, Codable, Sendable {
    /// The name that stands for the tenant's default kernel, unless a kernel has it.
    package static let defaultName = "default"

    package var name: String
    package var id: KernelID

    package init(name: String, id: KernelID) {
        self.name = name
        self.id = id
    }
}

extension MachineSpec {
    /// Chooses the kernel of the next boot.
    package mutating func chooseKernel(_ choice: KernelChoice) {
        nextKernel = choice.id == kernelID ? nil : choice
        if nextKernel == nil { kernel = choice.name }
    }

    /// Makes ``nextKernel`` the VM's kernel. No running or saved memory may depend on the old one.
    package mutating func adoptNextKernel() {
        guard let next = nextKernel.take() else { return }
        kernel = next.name
        kernelID = next.id
    }

    /// Takes the kernel of a snapshot's memory until the next boot.
    package mutating func revertKernel(to content: MachineSpec) {
        guard let own = kernelID, own != content.kernelID else { return }
        let wanted = nextKernel ?? KernelChoice(name: kernel ?? KernelChoice.defaultName, id: own)
        kernel = content.kernel
        kernelID = content.kernelID
        chooseKernel(wanted)
    }

    package func usesKernel(_ id: KernelID) -> Bool { kernelID == id || nextKernel?.id == id }
}

extension [Kernel] {
    /// The kernels that are older than a tenant's default: by the numbers in their releases, and then by their imports.
    package func outdated(in tenant: String) -> Set<KernelID> {
        let defaults = filter { $0.spec.isDefault && $0.status.state == .ready }
        guard let standard = defaults.first(where: { $0.metadata.tenant == tenant }) ?? defaults.first else {
            return []
        }
        return Set(filter { $0.isOlder(than: standard) }.map(\.metadata.id))
    }
}

extension Kernel {
    private var releaseNumbers: [Int] { (status.release ?? "").split { !$0.isNumber }.compactMap { Int($0) } }

    fileprivate func isOlder(than other: Kernel) -> Bool {
        guard status.state == .ready else { return false }
        if releaseNumbers == other.releaseNumbers { return metadata.createdAt < other.metadata.createdAt }
        return releaseNumbers.lexicographicallyPrecedes(other.releaseNumbers)
    }
}

extension Finding {
    /// Whether VMs have a kernel that is older than the default.
    package static func kernelVersions(of machines: [VirtualMachine], kernels: [Kernel]) -> Finding {
        let outdated = kernels.outdated(in: machines.first?.metadata.tenant ?? "")
        let names = machines.filter { $0.spec.kernelID.map(outdated.contains) == true }.map(\.metadata.name)
        guard !names.isEmpty else {
            return Finding("kernel.versions", .pass, "no VM's kernel is older than the default")
        }
        return Finding(
            "kernel.versions", .warning,
            "the kernel of \(names.count) VM(s) is older than the default: "
                + names.prefix(5).joined(separator: ", ") + (names.count > 5 ? ", …" : ""),
            remedy: "covey vm set VM --kernel default, and restart it; or covey service update NAME --kernel default")
    }
}
