/// The secrets of a backup store.
package struct BackupCredentials: Hashable, Codable, Sendable, CustomStringConvertible {
    /// The contents of the files that a user passes. Empty is absent.
    package struct Files: Sendable {
        package var password = ""
        package var credentials = ""
        package var knownHosts = ""
        package var certificate = ""

        package init() {}
    }

    private static let keyVariables = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]
    private static let tokenVariable = "AWS_SESSION_TOKEN"
    private static let regionVariable = "AWS_DEFAULT_REGION"
    private static let largestFile = 64 << 10

    /// Encrypts the repository.
    package var password: String
    /// S3's keys and region, by the names of their environment variables.
    package var environment: [String: String] = [:]
    /// SFTP's private key.
    package var sshKey: String?
    /// The SFTP server's public keys, as `ssh-keyscan` prints them.
    package var knownHosts: String?
    /// The CA of an S3 server, in PEM form; nil uses the host's.
    package var certificate: String?

    /// Errors: ``ErrorCode/invalid``, which quotes no file.
    package init(_ files: Files, for location: BackupLocation) throws(CoveyError) {
        for text in [files.password, files.credentials, files.knownHosts, files.certificate]
        where text.utf8.count > Self.largestFile || text.utf8.contains(0) {
            throw CoveyError(.invalid, "a password or credentials file is binary, or larger than 64 KiB")
        }
        // restic reads its own password files in this way.
        password = String(Self.trimmed(files.password[...]))
        guard !password.isEmpty else {
            throw CoveyError(.invalid, "the password is empty", remedy: "create one: openssl rand -hex 32 >FILE")
        }
        switch location {
        case .directory:
            try Self.refuse(
                files.credentials + files.knownHosts + files.certificate, "a directory needs only a password")
        case .s3:
            try Self.refuse(files.knownHosts, "--known-hosts is for SFTP stores")
            environment = try Self.variables(in: files.credentials)
            certificate = files.certificate.isEmpty ? nil : files.certificate
        case .sftp:
            try Self.refuse(files.certificate, "--ca-file is for S3 stores")
            guard Self.trimmed(files.credentials[...]).hasPrefix("-----BEGIN "), !files.knownHosts.isEmpty else {
                throw CoveyError(
                    .invalid, "an SFTP store needs a private key and the server's host key",
                    remedy: "pass a key without a passphrase as --credentials-file, and the output of ssh-keyscan as "
                        + "--known-hosts")
            }
            sshKey = Self.lines(of: files.credentials).map { "\($0)\n" }.joined()
            knownHosts = Self.lines(of: files.knownHosts).map { "\($0)\n" }.joined()
        }
    }

    /// The values that must be removed from any message.
    package var secrets: [String] {
        [password] + (Self.keyVariables + [Self.tokenVariable]).compactMap { environment[$0] }
    }

    package var description: String { "(credentials)" }

    private static func refuse(_ text: String, _ message: String) throws(CoveyError) {
        if !text.isEmpty { throw CoveyError(.invalid, message, remedy: "omit the other files") }
    }

    /// Reads a shell's `KEY=VALUE` lines, or one profile of `~/.aws/credentials`.
    ///
    /// The keys are required, since restic would otherwise use the host's own, from its metadata service.
    private static func variables(in text: String) throws(CoveyError) -> [String: String] {
        let remedy =
            "write AWS_ACCESS_KEY_ID=… and AWS_SECRET_ACCESS_KEY=… to a file, and pass it as --credentials-file"
        var variables: [String: String] = [:]
        var profile: Substring?
        var usedProfiles: Set<Substring?> = []
        for (index, line) in lines(of: text).enumerated() where !"#;".contains(line.first ?? "#") {
            func refusal(_ why: String, remedy: String) -> CoveyError {
                CoveyError(.invalid, "line \(index + 1) of the credentials file \(why)", remedy: remedy)
            }
            if line.hasPrefix("[") {
                profile = line
                continue
            }
            let parts: [Substring] = line.dropFirst(line.hasPrefix("export ") ? 7 : 0)
                .split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            guard parts.count == 2 else { throw refusal("is not NAME=VALUE", remedy: remedy) }
            var name: String = trimmed(parts[0]).uppercased()
            if name == "AWS_REGION" || name == "REGION" { name = regionVariable }
            guard (keyVariables + [tokenVariable, regionVariable]).contains(name) else {
                // A profile has the AWS CLI's own settings too.
                if profile != nil || name == "RESTIC_REPOSITORY" || name == "RESTIC_PASSWORD" { continue }
                throw refusal("sets an unknown variable", remedy: remedy)
            }
            usedProfiles.insert(profile)
            guard usedProfiles.count == 1 else {
                throw refusal("belongs to a second profile", remedy: "copy one profile to a file of its own")
            }
            guard let value = unquoted(parts[1]) else {
                throw refusal("has an unclosed quote, or text after its quotes", remedy: remedy)
            }
            guard variables[name] == nil || variables[name] == value else {
                throw refusal("sets \(name) again", remedy: "remove one of the lines")
            }
            if !value.isEmpty { variables[name] = value }
        }
        if let missing = keyVariables.first(where: { variables[$0]?.isEmpty != false }) {
            throw CoveyError(.invalid, "an S3 store needs \(missing)", remedy: remedy)
        }
        return variables
    }

    /// A value without its quotes and its comment, which starts at a `#` after white space. Nil for wrong quotes.
    private static func unquoted(_ text: Substring) -> String? {
        let value: Substring = trimmed(text)
        if let quote = value.first, quote == "\"" || quote == "'" {
            guard let end = value.dropFirst().firstIndex(of: quote) else { return nil }
            let rest: Substring = trimmed(value[end...].dropFirst())
            return "#;".contains(rest.first ?? "#") ? String(value[..<end].dropFirst()) : nil
        }
        let comment: Substring.Index? = text.indices.dropFirst().first { index in
            "#;".contains(text[index]) && text[text.index(before: index)].isWhitespace
        }
        return String(trimmed(text[..<(comment ?? text.endIndex)]))
    }

    private static func lines(of text: String) -> [Substring] {
        text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).map(trimmed)
    }

    private static func trimmed(_ text: Substring) -> Substring {
        var rest = text.drop { $0.isWhitespace || $0 == "\u{FEFF}" }
        while rest.last?.isWhitespace == true { rest.removeLast() }
        return rest
    }
}
