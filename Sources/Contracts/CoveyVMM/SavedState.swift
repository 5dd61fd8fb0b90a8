package import CoveyModel

/// What a VMM goes on from instead of a boot: what ``SavingVMM/save(to:)`` wrote of a VMM with the same devices.
package struct SavedState: Hashable, Sendable {
    /// The file.
    package var path: String
    /// The memory that the file is of, which nobody writes to any more: each VMM has what it changes for itself.
    package var template: SharedDescriptor?
    /// The memory that the file is of, which no other VMM has: this one goes on in it. Where there is neither, the memory
    /// is in the file.
    package var own: SharedDescriptor?
    /// Whether the guest is a boot template's, which had placeholders for its disks.
    package var replacesDisks = false

    /// Names a file.
    package init(path: String, template: SharedDescriptor? = nil, own: SharedDescriptor? = nil) {
        self.path = path
        self.template = template
        self.own = own
    }

    /// The memory, where it is not in the file.
    package var memory: SharedDescriptor? { template ?? own }
}

extension ByteCount {
    /// The most that a guest with this much memory costs the host if it maps a template.
    ///
    /// Linux fills a hole of the template at the first access, and only then copies the page. The template is sealed, so
    /// the hole cannot be punched again. VMs that share a template pay for its holes once.
    package var costWithTemplate: ByteCount { ByteCount(2 * bytes) }
}

/// A VMM that can be written to a file and go on from there in another process.
package protocol SavingVMM: PausableVMM {
    /// Stops the CPUs and writes guest memory and devices to a file, whose writer it is until it returns. Afterwards the
    /// CPUs stand still, whether or not it succeeded: ``RunningVMM/resume()`` lets them go on, with the disks as they
    /// were then, and has to come before another one. The file is open for reading and writing.
    ///
    /// Whoever speaks to the guest takes nothing more from its channel before: a VMM that gets rid of what waits there
    /// changes the memory.
    ///
    /// - Parameter limit: How long the writing may take.
    /// - Throws: ``ErrorCode/unsupported`` where a device cannot be saved, ``ErrorCode/exhausted`` where the file took
    ///   less than it is, ``ErrorCode/failure`` if the VMM reports that a disk cannot be flushed, ``ErrorCode/deadline``.
    func save(to file: SharedDescriptor, within limit: Duration) async throws
}

/// A VMM whose memory can become a template: others go on from it, sharing what they do not change.
package protocol TemplateVMM: SavingVMM {
    /// Stops the CPUs, writes the devices to a file, and gives away the memory, which this VMM must not change any more:
    /// it either ends, or goes on by ``RunningVMM/resume()`` where nobody has got the template.
    ///
    /// - Parameter calm: Called before the CPUs are stopped: what can be done while they go is done by then.
    /// - Returns: The memory, and whether it is a copy: that of a VMM which shares a template's is copied once.
    /// - Throws: As ``SavingVMM/save(to:within:)``, and what `calm` does.
    func becomeTemplate(
        devices file: SharedDescriptor, within limit: Duration, calm: @escaping @Sendable () async throws -> Void
    ) async throws -> (memory: SharedDescriptor, isCopy: Bool)

    /// As ``SavingVMM/save(to:within:)``, of a machine that is to go on at once in another process, for which the devices go
    /// to a file of their own too.
    ///
    /// - Returns: The memory, in which that one goes on; nil where it is a template, or partly one's, so that it goes on
    ///   from the first file.
    func save(
        to file: SharedDescriptor, devices: SharedDescriptor, within limit: Duration
    ) async throws -> SharedDescriptor?

    /// The template that its memory is of, or has become; nil where its memory is its own.
    func template() async throws -> TemplateMemory?
}

/// A driver whose VMMs can share memory that was written to a file.
package protocol SharingVMMDriver: VMMDriver {
    /// Makes a template of what ``SavingVMM/save(to:within:)`` has written, and writes its devices to another file: a VMM
    /// goes on from the two as from those of ``TemplateVMM/becomeTemplate(devices:within:)``.
    ///
    /// - Parameters:
    ///   - memory: How much the VMM had.
    ///   - room: As ``LaunchPlan/room``.
    /// - Returns: Nil if the file is not understood or the host is short of memory. A VMM can still restore it privately.
    func makeTemplate(
        of state: SharedDescriptor, memory: ByteCount, room: ByteCount, devices: SharedDescriptor
    ) async throws -> SharedDescriptor?
}

/// A driver that can restore a saved guest with other disks and taps than it had, given as many of each.
///
/// Its VMMs are ``SavingVMM``s with a ``MachineHandle/consoleInput``, and it takes ``InterfacePlan/unplugged``.
package protocol BootTemplateVMMDriver: VMMDriver {
    /// Whether a guest can reset a device and probe it again. If not, a template has empty disks, each read-only or not like
    /// the one that replaces it.
    var resetsDevices: Bool { get }
}

extension BootTemplateVMMDriver {
    package var resetsDevices: Bool { true }
}
