internal import Glibc

/// An executable's path: `given`, or else the first of that name in an absolute directory of `PATH`.
package func findProgram(_ name: String, given: String?) -> String? {
    if let given { return access(given, X_OK) == 0 ? given : nil }
    let search = getenv("PATH").map { String(cString: $0) } ?? "/usr/local/bin:/usr/bin:/bin"
    return search.split(separator: ":").map { "\($0)/\(name)" }.first { $0.hasPrefix("/") && access($0, X_OK) == 0 }
}

/// What `uname -m` prints.
package var hostMachine: String {
    var names = utsname()
    guard uname(&names) == 0 else { return "unknown" }
    return withUnsafeBytes(of: &names.machine) { String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self) }
}
