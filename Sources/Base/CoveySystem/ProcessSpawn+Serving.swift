internal import CCovey
internal import CoveyValues
internal import Glibc

extension SpawnPlan {
    /// The call of an error of ``start()`` where the rights do not reach the folder, or it is none.
    package static let openingFolder = "open directory"
    /// The call of an error of ``start()`` where the folder cannot be put where the process is to see it.
    package static let mountingFolder = "mount directory"

    /// The call of an error of ``start()`` where the host makes no user namespace.
    package static let makingNamespace = "create user namespace"

    /// A user namespace with just a folder's ids.
    static func makeNamespace(_ folder: ServedFolder) throws(SystemError) -> Int32 {
        func map(_ ranges: [IDRange]) -> String {
            ranges.map { "\($0.inside) \($0.outside) \($0.count)\n" }.joined()
        }
        return try check(makingNamespace) {
            covey_make_user_namespace(map(folder.users), map(folder.groups))
        }
    }
}
