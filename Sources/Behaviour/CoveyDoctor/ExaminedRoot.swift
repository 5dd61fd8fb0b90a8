package import CoveyModel

/// What an examination has to know of a daemon's root: its configuration, and what its daemon says where one answers.
package struct ExaminedRoot: Hashable, Sendable {
    /// An address of the host with a port.
    package struct Endpoint: Hashable, Sendable {
        /// The address.
        package var address: IPAddress
        /// The port.
        package var port: UInt16

        /// Puts both together.
        package init(address: IPAddress, port: UInt16) {
            self.address = address
            self.port = port
        }
    }

    /// The store's folder.
    package var state: String
    /// Images.
    package var images: String
    /// Machines' disks, handles and logs.
    package var machines: String
    /// What may vanish at a reboot.
    package var run: String
    /// The API's socket.
    package var socket: String
    /// The group whose members may use it; nil is root's own.
    package var socketGroup: UInt32?
    /// The configuration file; nil where there is none.
    package var configuration: String?
    /// The guard's program.
    package var guardProgram: String
    /// The guest agent's program.
    package var guestProgram: String
    /// The instance, which stands in the names of its links; nil where the root has none yet.
    package var instance: String?
    /// Whether machines have networks.
    package var hasNetworks: Bool
    /// Where this host asks for machines' names; nil is nowhere.
    package var names: Endpoint?
    /// The blocks of its networks, as far as they are known.
    package var blocks: [String: AddressBlock] = [:]
    /// Whether the root keeps an etcd member of its own.
    package var keepsMember: Bool
    /// The client port of that member, where `etcd.listen` sets one; peers use the next.
    package var memberPort: UInt16?
    /// Whether a daemon answers.
    package var daemonAnswers: Bool

    /// Puts the parts together.
    package init(
        state: String, images: String, machines: String, run: String, socket: String, configuration: String?,
        guardProgram: String, guestProgram: String, hasNetworks: Bool, keepsMember: Bool, daemonAnswers: Bool
    ) {
        self.state = state
        self.images = images
        self.machines = machines
        self.run = run
        self.socket = socket
        self.configuration = configuration
        self.guardProgram = guardProgram
        self.guestProgram = guestProgram
        self.hasNetworks = hasNetworks
        self.keepsMember = keepsMember
        self.daemonAnswers = daemonAnswers
    }
}
