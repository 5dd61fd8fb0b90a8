internal import CoveyModel
internal import CoveyStorage

extension MachineDiskStore {
    /// Must precede every call that would create a VM's root disk. Errors: ``ErrorCode/notFound`` if the VM had one.
    func checkNotLost(of machine: VirtualMachine, at path: String, over image: StoredImage) async throws {
        guard machine.needsExistingDisk, try await capacity(at: path, over: image) == nil else { return }
        throw CoveyError.dataMissing(.vm, machine.metadata.name)
    }
}
