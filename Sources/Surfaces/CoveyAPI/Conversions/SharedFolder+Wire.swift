package import CoveyModel

extension Covey_V1_SharedFolder {
    /// The message of a folder.
    package init(_ model: SharedFolder) {
        self.init()
        tag = model.tag
        hostPath = model.hostPath
        path = model.path
        readOnly = model.readOnly
        uid = model.uid
        gid = model.gid
        groups = model.groups
        bind = model.bind
        subpath = model.subpath ?? ""
        noLock = model.noLock
    }
}

extension SharedFolder {
    /// The value of a message.
    package init(_ message: Covey_V1_SharedFolder) {
        self.init(
            tag: message.tag, hostPath: message.hostPath, path: message.path, readOnly: message.readOnly,
            uid: message.uid, gid: message.gid, groups: message.groups)
        bind = message.bind
        subpath = message.subpath.isEmpty ? nil : message.subpath
        noLock = message.noLock
    }
}
