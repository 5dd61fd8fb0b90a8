/// Where a backup store is, in the syntax of restic's repositories.
package enum BackupLocation: Hashable, Sendable {
    /// A server. An IPv6 address has no brackets.
    package struct Server: Hashable, Sendable {
        package var host: String
        /// Nil is the protocol's default.
        package var port: UInt16?
    }

    /// An absolute path on the VM's node.
    case directory(String)
    /// `path` is the bucket, and optionally a prefix.
    case s3(Server, path: String, usesTLS: Bool)
    /// A relative `path` begins in the user's home directory.
    case sftp(Server, user: String, path: String)

    /// Errors: ``ErrorCode/invalid``. They do not quote the text, which may contain a password.
    package init(parsing text: String) throws(CoveyError) {
        guard let location = Self(text) else {
            throw CoveyError(
                .invalid, "the store's location is not valid",
                remedy: "write s3:https://HOST/BUCKET, sftp:USER@HOST:/PATH or an absolute directory, "
                    + "and put credentials in --credentials-file")
        }
        self = location
    }

    /// Nil for a directory.
    package var server: Server? {
        switch self {
        case .directory: nil
        case .s3(let server, _, _), .sftp(let server, _, _): server
        }
    }

    private static func s3(_ text: Substring) -> Self? {
        let usesTLS = !text.hasPrefix("http://")
        let scheme = ["https://", "http://", "//"].first { text.hasPrefix($0) } ?? ""
        let parts = text.dropFirst(scheme.count).split(separator: "/")
        guard parts.count >= 2, let server = Server(parts[0]),
            parts.dropFirst().allSatisfy({ $0.isMade(ofAlphanumericsAnd: "._-") && $0 != "." && $0 != ".." })
        else { return nil }
        return .s3(server, path: parts.dropFirst().joined(separator: "/"), usesTLS: usesTLS)
    }

    private static func sftp(_ text: Substring) -> Self? {
        let isURL = text.hasPrefix("//")
        let rest = text.dropFirst(isURL ? 2 : 0)
        guard let at = rest.firstIndex(of: "@"), let end = rest[at...].firstIndex(of: isURL ? "/" : ":"),
            let server = Server(rest[at..<end].dropFirst())
        else { return nil }
        let user = rest[..<at]
        let path = rest[end...].dropFirst()
        guard user.isMade(ofAlphanumericsAnd: "._-"), user.first != "-", path.isMade(ofAlphanumericsAnd: "._-/ ") else {
            return nil
        }
        return .sftp(server, user: String(user), path: String(path))
    }
}

extension BackupLocation: TextCoded {
    /// Nil for anything but a directory, S3 or SFTP.
    package init?(_ text: String) {
        guard text.utf8.count <= 1024, text.utf8.allSatisfy({ $0 >= 32 && $0 != 127 }) else { return nil }
        let parts = text.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        let location: Self? =
            switch parts[0] {
            case _ where text.hasPrefix("/"): .directory(text)
            case _ where parts.count < 2: nil
            case "local": parts[1].hasPrefix("/") ? .directory(String(parts[1])) : nil
            case "s3": Self.s3(parts[1])
            case "sftp": Self.sftp(parts[1])
            case _: nil
            }
        guard let location else { return nil }
        self = location
    }

    /// The text that ``init(_:)`` and restic read.
    package var description: String {
        switch self {
        case .directory(let path): path
        case .s3(let server, let path, let usesTLS): "s3:\(usesTLS ? "https" : "http")://\(server.authority)/\(path)"
        case .sftp(let server, let user, let path): "sftp://\(user)@\(server.authority)/\(path)"
        }
    }
}

extension BackupLocation.Server {
    fileprivate init?(_ authority: Substring) {
        let isBracketed = authority.hasPrefix("[")
        let name = isBracketed ? authority.dropFirst().prefix { $0 != "]" } : authority.prefix { $0 != ":" }
        let rest = authority.dropFirst(name.count + (isBracketed ? 2 : 0))
        host = String(name)
        port = rest.hasPrefix(":") ? UInt16(rest.dropFirst()) : nil
        let isValid = isBracketed ? IPAddress(host) != nil : name.isMade(ofAlphanumericsAnd: ".-") && name.first != "-"
        guard isValid, rest.isEmpty || port != nil, port != 0 else { return nil }
    }

    fileprivate var authority: String {
        (host.utf8.contains(UInt8(ascii: ":")) ? "[\(host)]" : host) + (port.map { ":\($0)" } ?? "")
    }
}

extension Substring {
    fileprivate func isMade(ofAlphanumericsAnd others: String) -> Bool {
        !isEmpty && allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || others.contains($0)) }
    }
}
