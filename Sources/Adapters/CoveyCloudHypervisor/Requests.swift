/// The bodies of the requests that are sent, by the names of the published description.
/// Source: Cloud Hypervisor v53.0, vmm/src/api/openapi/cloud-hypervisor.yaml.
struct VMConfiguration: Codable, Hashable, Sendable {
    var cpus: CPUs
    var memory: Memory
    var payload: Payload
    var disks: [Disk]
    var rng: Entropy
    var balloon: Balloon?
    var fs: [Folder]?
    var serial: Console
    var console: Console
    var vsock: Vsock

    struct CPUs: Codable, Hashable, Sendable {
        var bootCPUs: Int
        var mostCPUs: Int
        var nested: Bool

        enum CodingKeys: String, CodingKey {
            case nested
            case bootCPUs = "boot_vcpus"
            case mostCPUs = "max_vcpus"
        }
    }

    struct Memory: Codable, Hashable, Sendable {
        var size: Int64
        var shared: Bool
    }

    struct Payload: Codable, Hashable, Sendable {
        var kernel: String
        var initramfs: String
        var cmdline: String
    }

    struct Entropy: Codable, Hashable, Sendable {
        var src: String
    }

    /// What the guest gives back memory by.
    struct Balloon: Codable, Hashable, Sendable {
        /// What it takes from the guest, in bytes.
        var size: Int64
        var deflatesOnOOM: Bool
        var reportsFreePages: Bool

        enum CodingKeys: String, CodingKey {
            case size
            case deflatesOnOOM = "deflate_on_oom"
            case reportsFreePages = "free_page_reporting"
        }
    }

    struct Console: Codable, Hashable, Sendable {
        enum Mode: String, Codable, Sendable {
            case off = "Off"
            /// The program's standard output and input.
            case standard = "Tty"
        }

        var mode: Mode
    }

    struct Vsock: Codable, Hashable, Sendable {
        var id: String
        var cid: Int64
        var socket: String
    }

    /// A folder that a process of its own serves.
    struct Folder: Codable, Hashable, Sendable {
        var id: String
        var tag: String
        var socket: String
        var queues: Int
        var queueSize: Int

        enum CodingKeys: String, CodingKey {
            case id, tag, socket
            case queues = "num_queues"
            case queueSize = "queue_size"
        }
    }

    struct Disk: Codable, Hashable, Sendable {
        enum Kind: String, Codable, Sendable {
            case raw = "Raw"
            case qcow2 = "Qcow2"
        }

        var id: String
        var path: String
        var readOnly: Bool
        var kind: Kind
        /// Whether the file may name others that it stands on.
        var backingFiles: Bool
        var serial: String
        var limit: RateLimiter?

        enum CodingKeys: String, CodingKey {
            case id, path, serial
            case readOnly = "readonly"
            case kind = "image_type"
            case backingFiles = "backing_files"
            case limit = "rate_limiter_config"
        }
    }
}

/// What a device may do in a second.
struct RateLimiter: Codable, Hashable, Sendable {
    var bandwidth: Bucket?
    var ops: Bucket?

    /// Full at first; what was taken comes back evenly.
    struct Bucket: Codable, Hashable, Sendable {
        /// What it holds.
        var size: Int64
        /// Milliseconds until an empty one is full.
        var refillTime: Int64

        enum CodingKeys: String, CodingKey {
            case size
            case refillTime = "refill_time"
        }
    }
}

/// A network interface; its tap goes along as a descriptor.
struct InterfaceRequest: Codable, Hashable, Sendable {
    var id: String
    var mac: String
}

/// A disk by its name.
struct ResizeDiskRequest: Codable, Hashable, Sendable {
    var id: String
    var size: Int64

    enum CodingKeys: String, CodingKey {
        case id
        case size = "desired_size"
    }
}

/// A device by its name.
struct RemoveDeviceRequest: Codable, Hashable, Sendable {
    var id: String
}
