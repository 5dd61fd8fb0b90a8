/// What was found of one requirement of a host or a daemon.
package struct Finding: Hashable, Codable, Sendable {
    /// How it stands.
    package enum State: String, CaseIterable, Codable, Sendable {
        /// It is met.
        case pass
        /// Something does not work, or may not for long.
        case warning
        /// Machines cannot run, or something is at risk.
        case failure
    }

    /// Which requirement, as `AREA.NAME`: stays the same over versions.
    package var check: String
    /// How it stands.
    package var state: State
    /// What was seen.
    package var message: String
    /// What to do; nil where nothing is to be done.
    package var remedy: String?
    /// What `covey doctor --fix` does; nil where a person has to.
    package var repair: Repair?

    /// Makes a finding.
    package init(
        _ check: String, _ state: State, _ message: String, remedy: String? = nil, repair: Repair? = nil
    ) {
        self.check = check
        self.state = state
        self.message = message
        self.remedy = remedy
        self.repair = repair
    }

    /// A requirement that could not be looked at, or whose look failed.
    package init(_ check: String, _ state: State, _ error: CoveyError) {
        self.init(check, state, error.description, remedy: error.remedy)
    }

    /// It as an error of what needs it; nil where the requirement is met well enough.
    package func error(_ code: ErrorCode) -> CoveyError? {
        state == .failure ? CoveyError(code, message, remedy: remedy) : nil
    }
}

/// Something that mends a host and can do no harm.
package struct Repair: Hashable, Codable, Sendable {
    /// What is done.
    package enum Kind: String, Codable, Sendable {
        /// A kernel module is loaded.
        case loadModule
        /// A file or folder is given its permissions.
        case setMode
        /// A setting of the kernel's below `/proc/sys` is given a value.
        case setKernelSetting
        /// The host's iptables rules get exceptions for VM traffic.
        case allowVMTraffic
    }

    /// What is done.
    package var kind: Kind
    /// The module's name, the path, or the setting with dots.
    package var subject: String
    /// The permissions, octal, or the setting's value; nil for a module.
    package var value: String?

    /// Loads a kernel module.
    package static func loadModule(_ name: String) -> Repair { Repair(kind: .loadModule, subject: name) }

    /// Gives a file or folder its permissions.
    package static func setMode(_ path: String, _ mode: UInt32) -> Repair {
        Repair(kind: .setMode, subject: path, value: "0" + String(mode, radix: 8))
    }

    /// Gives a setting such as `net.ipv4.ip_forward` a value.
    package static func setKernelSetting(_ name: String, _ value: String) -> Repair {
        Repair(kind: .setKernelSetting, subject: name, value: value)
    }

    /// Adds firewall exceptions for the instance whose state is in a directory.
    package static func allowVMTraffic(stateDirectory: String) -> Repair {
        Repair(kind: .allowVMTraffic, subject: stateDirectory)
    }

    /// What was done, for people.
    package var done: String {
        switch kind {
        case .loadModule: "loaded the kernel module \(subject)"
        case .setMode: "set the mode of \(subject) to \(value ?? "-")"
        case .allowVMTraffic: "added iptables rules for VM traffic and DNS (covey system uninstall removes them)"
        case .setKernelSetting: "set \(subject) to \(value ?? "-")"
        }
    }
}
