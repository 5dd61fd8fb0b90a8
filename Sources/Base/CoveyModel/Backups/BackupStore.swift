/// A tenant's restic repository. Its ``BackupCredentials`` are stored separately, and no call returns them.
package struct BackupStore: Hashable, Codable, Sendable {
    package var metadata: Metadata<BackupStore>
    package var spec: BackupStoreSpec
    package var status: BackupStoreStatus

    package init(metadata: Metadata<BackupStore>, spec: BackupStoreSpec, status: BackupStoreStatus) {
        self.metadata = metadata
        self.spec = spec
        self.status = status
    }
}

/// Where a store is.
package struct BackupStoreSpec: Hashable, Codable, Sendable {
    package var location: BackupLocation
    /// Whether it was added with `host-backup:use`. Otherwise each use checks that its server has a public address.
    package var mayReachHost: Bool

    package init(location: BackupLocation, mayReachHost: Bool) {
        self.location = location
        self.mayReachHost = mayReachHost
    }
}

/// What was found when a store was added.
package struct BackupStoreStatus: Hashable, Codable, Sendable {
    /// Whether the location had no repository, so that one was created.
    package var initialized: Bool

    package init(initialized: Bool = false) { self.initialized = initialized }
}

/// A store with what opens it.
package struct BackupAccess: Sendable {
    package var store: BackupStore
    package var credentials: BackupCredentials

    package init(store: BackupStore, credentials: BackupCredentials) {
        self.store = store
        self.credentials = credentials
    }
}
