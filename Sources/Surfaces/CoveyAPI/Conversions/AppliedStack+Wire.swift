package import CoveyModel
internal import SwiftProtobuf

extension [Covey_V1_AppliedResource] {
    package init(_ model: AppliedValues) {
        self = model.resources.sorted { $0.key < $1.key }.map { name, keys in
            var message = Covey_V1_AppliedResource()
            message.name = name
            message.values = keys.sorted { $0.key < $1.key }.map { key, items in
                .with {
                    $0.key = key
                    $0.items = items
                }
            }
            return message
        }
    }
}

extension AppliedValues {
    package init(_ messages: [Covey_V1_AppliedResource]) {
        self.init()
        for message in messages {
            resources[message.name] = Dictionary(message.values.map { ($0.key, $0.items) }) { $1 }
        }
    }
}

extension AppliedStack {
    package init(_ message: Covey_V1_AppliedStack) {
        self.init()
        values = AppliedValues(message.resources)
        for file in message.files {
            files[file.resource, default: [:]][file.path] = FileStamp(mode: file.mode, sha256: Array(file.sha256))
        }
        defaults = message.defaults
        isCluster = message.isCluster
    }
}

extension Covey_V1_CheckStackRequest {
    package init(_ model: StackCheck) {
        self.init()
        networks = model.networks.map { .init($0, tenant: "", requestID: "") }
        networkChanges = model.networkChanges.map { .init($0.change, of: $0.name, tenant: "", requestID: "") }
        volumes = model.volumes.map { volume in
            .with {
                $0.name = volume.name
                $0.sizeBytes = volume.size.bytes
                $0.labels = volume.labels
            }
        }
        volumeChanges = model.volumeChanges.map { volume in
            .with {
                $0.name = volume.name
                $0.sizeBytes = volume.size.bytes
            }
        }
        vms = model.machines.map { .init($0, tenant: "", requestID: "") }
        services = model.services.map { service in
            .with {
                $0.name = service.name
                $0.settings = Covey_V1_ServiceSettings(service.settings)
                $0.vm = .init(service.template, tenant: "", requestID: "")
            }
        }
        changed = model.outcomes.map { outcome in
            .with {
                $0.name = outcome.name
                $0.isService = outcome.isService
                $0.count = Int64(outcome.specs.count)
                if let spec = outcome.specs.first { $0.spec = Covey_V1_MachineSpec(spec) }
            }
        }
        deletedKinds = model.deletedKinds.sorted()
    }
}
