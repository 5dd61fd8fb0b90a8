extension MachineShape {
    /// What a run has that begins with a spec and so many places to plug disks into; as many of its volumes as find one
    /// are in them, so that they can be taken away again.
    package init(_ spec: MachineSpec, slots count: Int) {
        self.init(spec)
        (givesMemoryBack, padsMemory) = (true, true)
        guard count > 0 else { return }
        // The devices of VMs that join it need two.
        let usable = spec.kernelSharing == nil ? count : max(count - 2, 0)
        // A disk in a slot could not become writable for a container that joins.
        let plugged = spec.volumes.filter { !$0.leaving && !($0.readOnly && spec.kernelSharing != nil) }
        let ids = plugged.compactMap { $0.volumeID?.description }.prefix(usable)
        slots = Array(ids) + Array(repeating: "", count: count - ids.count)
    }

    /// The places that hold nothing.
    package var freeSlots: [Int] { (slots ?? []).indices.filter { slots?[$0].isEmpty == true } }

    /// Notes what a place holds from now on; nil is nothing. One that the run has not is left alone.
    package mutating func setSlot(_ slot: Int, to id: VolumeID?) {
        guard slots?.indices.contains(slot) == true else { return }
        slots?[slot] = id?.description ?? ""
    }
}

extension MachineStatus {
    /// The place that a volume is plugged into, or about to be; nil where it is in none.
    package func slot(of id: VolumeID) -> Int? { shape?.slots?.firstIndex(of: id.description) }

    /// Whether a volume that the run may be using can be unplugged while it goes on.
    package func canUnplug(_ id: VolumeID) -> Bool { phase == .running && slot(of: id) != nil }
}
