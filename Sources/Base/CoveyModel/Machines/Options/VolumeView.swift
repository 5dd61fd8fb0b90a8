/// One place at which a guest sees a volume, or a part of it. A volume that has views is mounted only through them.
/// Property names are stored and printed keys.
package struct VolumeView: Hashable, Codable, Sendable {
    /// The ``VolumeMount/path`` of its volume, which stays the same in forks and restores.
    package var mount: String
    /// Empty for the whole volume, or a path with a leading slash.
    package var subpath: String
    /// Where the guest sees it.
    package var path: String
    /// All views of a volume that the VM has read-only are read-only, whatever this says.
    package var readOnly: Bool

    package init(mount: String, subpath: String = "", path: String, readOnly: Bool) {
        self.mount = mount
        self.subpath = subpath
        self.path = path
        self.readOnly = readOnly
    }
}

extension MachineSpec {
    /// Where the guest sees a volume.
    package func views(of mount: VolumeMount) -> [VolumeView] {
        var views = (runtime?.volumeViews ?? []).filter { $0.mount == mount.path }
        for index in views.indices where mount.readOnly { views[index].readOnly = true }
        return views.isEmpty ? [VolumeView(mount: mount.path, path: mount.path, readOnly: mount.readOnly)] : views
    }
}
