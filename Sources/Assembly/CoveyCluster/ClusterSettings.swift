package import CoveyModel

/// The part of a daemon's configuration that decides its store and its membership of a cluster.
package struct ClusterSettings: Sendable {
    var paths: DaemonPaths
    var store: String?
    var etcd: OwnEtcdSettings
    var remote: RemoteAccess

    /// - Parameter store: Its URL; nil is SQLite.
    package init(paths: DaemonPaths, store: String?, etcd: OwnEtcdSettings, remote: RemoteAccess) {
        (self.paths, self.store, self.etcd, self.remote) = (paths, store, etcd, remote)
    }
}
