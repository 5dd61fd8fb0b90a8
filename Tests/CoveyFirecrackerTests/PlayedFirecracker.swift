import CoveyModel
import CoveySystem
import CoveyTesting
import CoveyVMM
import Glibc
import Synchronization

/// Plays a Firecracker behind the strict server: which request is answered how in which state. Source: Firecracker,
/// src/vmm/src/rpc_interface.rs (`PrebootApiController`, `RuntimeApiController`) and src/vmm/src/persist.rs.
final class PlayedFirecracker: Sendable {
    private enum State: String { case notStarted = "Not started", running = "Running", paused = "Paused" }

    private struct Memory {
        var state = State.notStarted
        var configured: Set<String> = []
        var opened: [String: String] = [:]
        var isBroken = false
        var answers: [String: APIAnswer] = [:]
        var version = "1.16.2"
        var size = 0
        var devices: Set<String> = []
        var savedTo: UInt64?
        /// The first byte of each page that is not zeros, and the pages that have changed since the last save.
        var pages: [Int: UInt8] = [0: 0x4D]
        var dirty: Set<Int> = [0]
    }

    private let memory = Mutex(Memory())
    private let jail: Jail
    private let folder: String
    private let pid: Int32

    /// A process that was started in a folder.
    init(jail: Jail, folder: String, pid: Int32) {
        self.jail = jail
        self.folder = folder
        self.pid = pid
    }

    /// Has a request answered otherwise: `PUT /vsock`.
    func answer(_ request: String, _ answer: APIAnswer) { memory.withLock { $0.answers[request] = answer } }

    /// The guest writes the first byte of some of its first eight pages.
    func write(_ pages: [Int: UInt8]) {
        memory.withLock { memory in
            memory.pages.merge(pages) { $1 }
            memory.dirty.formUnion(pages.keys)
        }
    }

    /// What it says of its version.
    func setVersion(_ version: String) { memory.withLock { $0.version = version } }

    /// The inode of the file that it wrote the memory to last.
    var savedTo: UInt64? { memory.withLock { $0.savedTo } }

    /// What it had opened for a drive: the file's own path.
    func opened(_ drive: String) -> String? { memory.withLock { $0.opened[drive] } }

    private static func fault(_ text: String) -> APIAnswer {
        APIAnswer(400, .object(["fault_message": .string(text)]))
    }

    private static let done = APIAnswer(204)
    private static let before = fault("The requested operation is not supported before starting the microVM.")
    private static let after = fault("The requested operation is not supported after starting the microVM.")

    func handle(_ request: APIRequest) -> APIAnswer {
        memory.withLock { memory in
            let name = "\(request.method) \(request.template)"
            if memory.isBroken { return APIAnswer(500) }
            if let answer = memory.answers[name] { return answer }
            switch name {
            case "GET /":
                return APIAnswer(
                    200,
                    .object([
                        "app_name": "Firecracker", "id": "x", "state": .string(memory.state.rawValue),
                        "vmm_version": .string(memory.version),
                    ]))
            case "GET /version":
                return APIAnswer(200, .object(["firecracker_version": .string(memory.version)]))
            case "PUT /snapshot/load": return load(request, &memory)
            case _:
                return memory.state == .notStarted ? early(name, request, &memory) : late(name, request, &memory)
            }
        }
    }

    private func early(_ name: String, _ request: APIRequest, _ memory: inout Memory) -> APIAnswer {
        switch name {
        case "PUT /machine-config":
            memory.size = Int(request.body?["mem_size_mib"]?.whole ?? 0)
        case "PUT /boot-source":
            for field in ["kernel_image_path", "initrd_path"] {
                guard find(request.body?[field]?.text) != nil else {
                    return Self.fault("Boot source error: The kernel file cannot be opened: No such file (os error 2)")
                }
            }
        case "PUT /drives/{drive_id}":
            guard let id = request.parameters["drive_id"], request.body?["drive_id"]?.text == id else {
                return Self.fault("The id from the path does not match the id from the body!")
            }
            guard let path = find(request.body?["path_on_host"]?.text) else {
                return Self.fault("Drive config error: Unable to open the block device backing file")
            }
            memory.opened[id] = path
        case "PUT /network-interfaces/{iface_id}":
            guard request.parameters["iface_id"] == request.body?["iface_id"]?.text else {
                return Self.fault("The id from the path does not match the id from the body!")
            }
        case "PUT /vsock", "PUT /entropy", "PUT /balloon", "PUT /cpu-config": break
        case "PUT /actions":
            guard request.body?["action_type"] == "InstanceStart" else { return Self.before }
            guard memory.configured.contains("PUT /boot-source") else {
                return Self.fault("Start microvm error: Cannot start microvm without kernel configuration.")
            }
            // Of 19 interrupts VMGenID and VMClock take two.
            guard memory.devices.count <= 17 else {
                return Self.fault("Start microvm error: Failed to allocate requested resource.")
            }
            memory.state = .running
            return Self.done
        case _: return Self.before
        }
        memory.configured.insert(name)
        if !["PUT /machine-config", "PUT /boot-source", "PUT /cpu-config"].contains(name) {
            memory.devices.insert(request.parameters.values.first ?? name)
        }
        return Self.done
    }

    private func late(_ name: String, _ request: APIRequest, _ memory: inout Memory) -> APIAnswer {
        switch name {
        case "PUT /actions":
            return request.body?["action_type"] == "InstanceStart" ? Self.after : Self.done
        case "PATCH /vm": memory.state = request.body?["state"] == "Paused" ? .paused : .running
        case "PATCH /drives/{drive_id}":
            guard let id = request.parameters["drive_id"], memory.opened[id] != nil else {
                return Self.fault("Drive config error: Invalid device ID")
            }
            if let path = request.body?["path_on_host"]?.text {
                guard let path = find(path) else { return Self.fault("Drive config error: cannot be opened") }
                memory.opened[id] = path
            }
        case "PUT /snapshot/create": return save(request, &memory)
        case _: return Self.after
        }
        return Self.done
    }

    private func save(_ request: APIRequest, _ memory: inout Memory) -> APIAnswer {
        guard memory.state == .paused else {
            return Self.fault("Create snapshot error: save/restore unavailable while running")
        }
        guard let state = request.body?["snapshot_path"]?.text, let file = request.body?["mem_file_path"]?.text else {
            return Self.fault("no paths")
        }
        do {
            let drives = memory.opened.keys.sorted().joined(separator: ",")
            try writeFileAtomically("\(folder)/\(state)", Array("devices of \(memory.size) \(drives)".utf8))
            // The file that is there is written. The real one could make none in that folder.
            let target = try openFile(
                hostPath(file), .writeOnly)
            var information = stat()
            try check("fstat") { fstat(target.raw, &information) }
            memory.savedTo = UInt64(information.st_ino)
            if information.st_size != memory.size << 20 { try check("ftruncate") { ftruncate(target.raw, 0) } }
            try check("ftruncate") { ftruncate(target.raw, memory.size << 20) }
            // A full save writes zeros too, of which 2 MiB stand for all.
            for page in request.body?["snapshot_type"] == "Diff" ? memory.dirty : Set(0..<512) {
                try writeAll(target.raw, [memory.pages[page] ?? 0], at: page * 4096, file)
            }
            memory.dirty = []
            return Self.done
        } catch { return Self.fault("Create snapshot error: Cannot write memory file: \(error)") }
    }

    private func load(_ request: APIRequest, _ memory: inout Memory) -> APIAnswer {
        guard memory.state == .notStarted, memory.configured.isEmpty else {
            return memory.state == .notStarted
                ? Self.fault(
                    "Load snapshot error: Loading a microVM snapshot not allowed after configuring boot-specific resources."
                )
                : Self.after
        }
        do {
            let state = try readText("\(folder)/\(request.body?["snapshot_path"]?.text ?? "")")
            guard let drives = state.split(separator: " ").last, state.hasPrefix("devices of "),
                let path = request.body?["mem_backend"]?["backend_path"]?.text.map(hostPath),
                case let mapped = try openFile(path, .readOnly), try readSome(mapped.raw, limit: 1) == [0x4D]
            else { throw CoveyError(.corrupt, "no such state") }
            memory.size = Int(state.split(separator: " ")[2]) ?? 0
            memory.dirty = []
            for page in 0..<8 { memory.pages[page] = try readBytes(mapped.raw, at: page * 4096, count: 1, path).first }
            for (index, drive) in drives.split(separator: ",").enumerated() {
                memory.opened[String(drive)] = find("/dev/fd/\(16 + index)")
            }
        } catch {
            // A process that could not load is of no use any more.
            memory.isBroken = true
            return Self.fault("Load snapshot error: Failed to restore from snapshot: Failed to get snapshot state")
        }
        memory.state = request.body?["resume_vm"] == .bool(true) ? .running : .paused
        return Self.done
    }

    private func hostPath(_ path: String) -> String {
        jail.hostPath(path) ?? path.replacing("/dev/fd/", with: "/proc/\(pid)/fd/")
    }

    /// The file that a path of the process's leads to; nil where there is none.
    private func find(_ path: String?) -> String? {
        guard let path else { return nil }
        if path.hasPrefix("/dev/fd/") {
            let link = "/proc/\(pid)/fd/\(path.dropFirst("/dev/fd/".count))"
            do { return try linkTarget(link) } catch { return nil }
        }
        let whole = path.hasPrefix("/") ? path : "\(folder)/\(path)"
        return fileExists(whole) ? whole : nil
    }
}

extension Jail {
    /// Nil for a path below no mount.
    func hostPath(_ path: String) -> String? {
        mounts.first { "\(path)/".hasPrefix("\($0.target)/") }.map { $0.source + path.dropFirst($0.target.count) }
    }
}
