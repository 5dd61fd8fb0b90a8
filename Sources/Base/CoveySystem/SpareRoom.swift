package import CoveyValues
internal import Glibc

/// What work that can wait leaves free on a file system: machines that run write there, too.
private let reserve = ByteCount.gibibytes(1)

/// What a user other than root can still write to the file system of a path. Blocks.
package func freeSpace(in path: String) throws(SystemError) -> ByteCount {
    var facts = statvfs()
    try check("statvfs", path) { statvfs(path, &facts) }
    return ByteCount(Int64(clamping: UInt64(facts.f_bavail) * UInt64(facts.f_frsize)))
}

/// Returns what files take on disk. Blocks.
///
/// - Parameters:
///   - files: What is to be copied.
///   - folder: Where to.
///   - what: What copies them, for the error.
/// - Throws: ``ErrorCode/exhausted`` where the folder's file system has no room for as much again.
@discardableResult
package func requireRoom(forCopyOf files: [String], in folder: String, _ what: String) throws -> Int64 {
    let bytes = try files.reduce(Int64(0)) { sum, file in try sum + FileFacts(file).allocated }
    let free = try freeSpace(in: folder).bytes
    guard free - bytes < reserve.bytes else { return bytes }
    throw CoveyError(
        .exhausted,
        "\(what) needs \(ByteCount(bytes).rounded) in \(folder), but only \(ByteCount(free).rounded) are free",
        remedy: "free space on that file system")
}
