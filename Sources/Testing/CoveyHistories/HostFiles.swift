internal import CoveyModel
internal import CoveySystem
internal import CoveyTesting

/// The data files of some hosts at one moment, found without the help of the code under test.
package struct HostFiles {
    /// A marker is the start of a disk's first sector, which ext4 does not use.
    static let markerPrefix = "marker"

    /// Relative to the fleet's directory, so they start with the host's name.
    private(set) var paths: [String] = []
    private let directory: String

    init(of hosts: [String], in directory: String, parts: [String] = ["vms", "volumes", "images", "kernels"]) {
        self.directory = directory
        for host in hosts { for part in parts { add("\(host)/\(part)") } }
    }

    /// The marker in a sector; empty if it has none.
    package static func marker(in sector: [UInt8]) -> String {
        sector.starts(with: markerPrefix.utf8) ? String(decoding: sector.prefix { $0 != 0 }, as: UTF8.self) : ""
    }

    /// The paths of the files that hold each marker.
    func markers() -> [String: [String]] {
        var found: [String: [String]] = [:]
        // A file may be deleted while it is looked at.
        for path in paths where !path.hasSuffix(".json") && !Self.isInTrash(path) {
            let marker = Self.marker(in: (try? SimulatedDisk.firstSector(of: "\(directory)/\(path)")) ?? [])
            if !marker.isEmpty { found[marker, default: []].append(path) }
        }
        return found
    }

    /// The markers of the files that a host's trash has for an id. A file without one gives the empty marker.
    func markersInTrash(of id: String, on host: String) -> Set<String> {
        let found = paths.filter { $0.hasPrefix("\(host)/") && Self.isInTrash($0) && $0.contains(id) }
        return Set(
            found.filter { !$0.hasSuffix(".json") }.map { path in
                path.hasSuffix("/volume.img")
                    ? Self.marker(in: (try? SimulatedDisk.firstSector(of: "\(directory)/\(path)")) ?? []) : ""
            })
    }

    /// Whether a file's path has an id in it.
    func has(_ id: String, under prefix: String = "") -> Bool {
        paths.contains {
            $0.hasPrefix(prefix) && !Self.isInTrash($0) && $0.split(separator: "/").contains { $0.hasPrefix(id) }
        }
    }

    /// Whether a host has a volume or a complete replica of it, outside the trash.
    func hasCopy(of id: VolumeID, on host: String) -> Bool {
        paths.contains { path in
            let parts = path.split(separator: "/")
            guard parts.first == host[...], !Self.isInTrash(path), !parts.contains(where: { $0.hasSuffix(".new") })
            else {
                return false
            }
            return parts.suffix(2) == ["\(id)", "volume.img"] || parts.last == "volume-\(id)"
        }
    }

    /// What is there expires, so it does not count as a copy.
    private static func isInTrash(_ path: String) -> Bool { path.split(separator: "/").contains(".trash") }

    private mutating func add(_ path: String) {
        switch try? FileFacts("\(directory)/\(path)").kind {
        case .file: paths.append(path)
        case .folder:
            for name in (try? listFolder("\(directory)/\(path)")) ?? [] where !["logs", ".inventory"].contains(name) {
                add("\(path)/\(name)")
            }
        default: break
        }
    }
}
