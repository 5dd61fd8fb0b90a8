package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_RuntimeOptions {
    /// The message of the options.
    package init(_ model: RuntimeOptions) {
        self.init()
        if let name = model.user { user = name }
        if let path = model.workingDirectory { workingDirectory = path }
        if let name = model.hostname { hostname = name }
        tmpfs = model.tmpfs.map { mount in
            .with {
                $0.path = mount.path
                $0.options = mount.options
            }
        }
        ulimits = model.ulimits.map { limit in
            .with {
                $0.name = limit.name
                $0.soft = limit.soft
                $0.hard = limit.hard
            }
        }
        sysctls = model.sysctls ?? [:]
        if let signal = model.stopSignal { stopSignal = signal }
        noInit = model.noInit
        extraHosts = model.extraHosts.map(\.description)
        readOnlyRoot = model.readOnlyRoot
        noCommand = model.noCommand
        isolated = model.isolated
        groups = model.groups
        secrets = model.secrets.map(\.description)
        headers = model.headers.map { Covey_V1_HeaderRule($0) }
        volumeViews = model.volumeViews.map { view in
            .with {
                $0.mount = view.mount
                $0.subpath = view.subpath
                $0.path = view.path
                $0.readOnly = view.readOnly
            }
        }
        reachesHost = model.reachesHost
        unseededPaths = model.unseededPaths
        if let options = model.confinement { confinement = Covey_V1_Confinement(options) }
        if let options = model.resolver { resolver = Covey_V1_ResolverOptions(options) }
        if let sharing = model.kernelSharing { kernelSharing = Covey_V1_KernelSharing(sharing) }
        if let path = model.dockerSocket { dockerSocket = path }
    }
}

extension RuntimeOptions {
    /// The value of a message.
    package init(_ message: Covey_V1_RuntimeOptions) throws(CoveyError) {
        self.init()
        if message.hasUser { user = message.user }
        if message.hasWorkingDirectory { workingDirectory = message.workingDirectory }
        if message.hasHostname { hostname = message.hostname }
        tmpfs = message.tmpfs.map { TmpfsMount(path: $0.path, options: $0.options) }
        ulimits = message.ulimits.map { ResourceLimit(name: $0.name, soft: $0.soft, hard: $0.hard) }
        if !message.sysctls.isEmpty { sysctls = message.sysctls }
        if message.hasStopSignal { stopSignal = message.stopSignal }
        noInit = message.noInit
        extraHosts = try message.extraHosts.converted { text throws(CoveyError) in
            try ExtraHost(wire: text, "extra_hosts")
        }
        readOnlyRoot = message.readOnlyRoot
        noCommand = message.noCommand
        isolated = message.isolated
        groups = message.groups
        secrets = try message.secrets.map { text throws(CoveyError) in try SecretUse(wire: text, "secrets") }
        headers = try message.headers.map(HeaderRule.init(message:))
        volumeViews = message.volumeViews.map {
            VolumeView(mount: $0.mount, subpath: $0.subpath, path: $0.path, readOnly: $0.readOnly)
        }
        reachesHost = message.reachesHost
        unseededPaths = message.unseededPaths
        if message.hasConfinement { confinement = Confinement(message.confinement) }
        if message.hasResolver { resolver = try ResolverOptions(message.resolver) }
        if message.hasKernelSharing { kernelSharing = try KernelSharing(message.kernelSharing) }
        if message.hasDockerSocket { dockerSocket = message.dockerSocket }
    }
}

extension Covey_V1_ResolverOptions {
    fileprivate init(_ model: ResolverOptions) {
        self.init()
        servers = model.servers.map(\.description)
        searchDomains = model.searchDomains
        options = model.options
        onLoopback = model.onLoopback
    }
}

extension ResolverOptions {
    fileprivate init(_ message: Covey_V1_ResolverOptions) throws(CoveyError) {
        self.init()
        servers = try message.servers.converted { text throws(CoveyError) in try IPAddress(wire: text, "servers") }
        searchDomains = message.searchDomains
        options = message.options
        onLoopback = message.onLoopback
    }
}

extension Covey_V1_Confinement {
    fileprivate init(_ model: Confinement) {
        self.init()
        appliesAlone = model.appliesAlone
        privileged = model.privileged
        addedCapabilities = model.addedCapabilities
        droppedCapabilities = model.droppedCapabilities
        noNewPrivileges = model.noNewPrivileges
        allowsAllSystemCalls = model.allowsAllSystemCalls
        devices = model.devices
        deviceRules = model.deviceRules
        replacesPaths = model.replacesPaths
        maskedPaths = model.maskedPaths
        readOnlyPaths = model.readOnlyPaths
        if let limit = model.pidsLimit { pidsLimit = limit }
    }
}

extension Confinement {
    fileprivate init(_ message: Covey_V1_Confinement) {
        self.init()
        appliesAlone = message.appliesAlone
        privileged = message.privileged
        addedCapabilities = message.addedCapabilities
        droppedCapabilities = message.droppedCapabilities
        noNewPrivileges = message.noNewPrivileges
        allowsAllSystemCalls = message.allowsAllSystemCalls
        devices = message.devices
        deviceRules = message.deviceRules
        replacesPaths = message.replacesPaths
        maskedPaths = message.maskedPaths
        readOnlyPaths = message.readOnlyPaths
        if message.hasPidsLimit { pidsLimit = message.pidsLimit }
    }
}

extension Covey_V1_KernelSharing {
    fileprivate init(_ model: KernelSharing) {
        self.init()
        owner = model.owner
        isTransient = model.isTransient
        if let id = model.network { network = id.description }
        if let id = model.ipc { ipc = id.description }
        if let id = model.pid { pid = id.description }
    }
}

extension KernelSharing {
    fileprivate init(_ message: Covey_V1_KernelSharing) throws(CoveyError) {
        self.init()
        owner = message.owner
        isTransient = message.isTransient
        if message.hasNetwork { network = try MachineID(wire: message.network, "kernel_sharing.network") }
        if message.hasIpc { ipc = try MachineID(wire: message.ipc, "kernel_sharing.ipc") }
        if message.hasPid { pid = try MachineID(wire: message.pid, "kernel_sharing.pid") }
    }
}
