/// What a process sees of the host. It has its own mount, PID, network, IPC and UTS namespaces, and a read-only root with
/// `/proc`, `/dev/fd` and the mounts.
package struct Jail: Hashable, Sendable {
    /// A file, directory or device of the host. One that does not exist is left out.
    package struct Mount: Hashable, Sendable {
        package let source: String
        /// The path in the jail.
        package let target: String
        /// Nothing in a writable mount can be executed. A device is writable in any case, if its mode allows.
        package let isWritable: Bool

        package init(_ source: String, at target: String? = nil, isWritable: Bool = false) {
            self.source = source
            self.target = target ?? source
            self.isWritable = isWritable
        }
    }

    /// What a dynamically linked program needs.
    package static let libraries: [Mount] = ["/lib", "/lib64", "/usr/lib", "/usr/lib64", "/etc/ld.so.cache"].map {
        Mount($0)
    }

    package var mounts: [Mount]
    /// The process's number of a socket that leads to a tap broker; nil if it opens no taps by name.
    package var tapChannel: Int32?

    package init(mounts: [Mount], tapChannel: Int32? = nil) {
        self.mounts = mounts
        self.tapChannel = tapChannel
    }

    /// Whether all paths are absolute, and those in the jail stay in it.
    package var isValid: Bool {
        mounts.allSatisfy { mount in
            let parts = mount.target.utf8.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false)
            return [mount.source, mount.target].allSatisfy { $0.hasPrefix("/") && !$0.utf8.contains(0) }
                && !parts.dropFirst().contains { $0.isEmpty || $0.elementsEqual("..".utf8) }
        }
    }
}
