internal import CoveyHTTP
internal import CoveyModel

/// A template's steps as a Dockerfile. Its context has a directory for each upload, named by the hash.
struct TemplateDockerfile {
    private static let mostSteps = 100
    /// BuildKit's limit.
    private static let longestLine = 65535
    /// A Dockerfile cannot write a line break in a value, so it comes as an argument.
    private static let newline = "covey_newline"

    private(set) var lines: [String]
    private var user: String
    private var skipsCache = false
    private(set) var uploads: Set<String> = []

    /// For `buildx build`.
    var options: [String] { ["--build-arg=\(Self.newline)=\n"] + (skipsCache ? ["--no-cache-filter=forced"] : []) }

    /// - Parameter inheritedUser: The user of a base that is a template; nil for one that needs provisioning.
    init(from base: String, inheritedUser: String?, _ request: Fields, _ settings: TemplateSettings) throws {
        lines = ["FROM \(base) AS cached"]
        user = inheritedUser ?? BuiltInImage.user
        if try request.flag("force") { skipCache() }
        if inheritedUser == nil {
            try provision(user, "base")
            try add("WORKDIR /home/\(user)")
        }
        try add("ARG E2B_SANDBOX=true")
        let steps = try request.objects("steps")
        guard steps.count <= Self.mostSteps else {
            throw CoveyError(.invalid, "a template has at most \(Self.mostSteps) steps", remedy: "join some commands")
        }
        for (number, step) in zip(1..., steps) {
            do { try add(step) } catch let error as CoveyError {
                throw error.with(context: "step \(number) is not valid")
            }
        }
        try provision(BuiltInImage.user, "finish")
        try add("LABEL \(TemplateSettings.label)=\"\(settings.encoded())\"")
    }

    private mutating func add(_ step: Fields) throws {
        let type = try step.text("type")?.uppercased() ?? ""
        let arguments = try step.texts("args")
        func optional(_ index: Int) -> String? { arguments.dropFirst(index).first.flatMap { $0.isEmpty ? nil : $0 } }
        if try step.flag("force") { skipCache() }
        switch (type, arguments.count) {
        case ("RUN", 1...2): try run(["/bin/bash", "-l", "-c", arguments[0]], as: optional(1) ?? user)
        case ("COPY", 2...4):
            let hash = try TemplateFiles.checked(hash: step.text("filesHash") ?? "")
            try copy(arguments[0], in: hash, to: arguments[1], owner: optional(2) ?? user, mode: optional(3))
        case ("ENV", 2...) where arguments.count.isMultiple(of: 2): try setVariables(arguments)
        case ("WORKDIR", 1): try add("WORKDIR \"\(Self.escaping(#"\"$"#, in: arguments[0]))\"")
        case ("USER", 1):
            user = try Self.checked(user: arguments[0])
            let account = String(user.prefix { $0 != ":" })
            let exists = ["root", BuiltInImage.user].contains(account) || Int(account) != nil
            if exists { try add("USER \(user)") } else { try provision(account) }
        default:
            throw CoveyError.refusing(
                "\(type.prefix(20)) with \(arguments.count) arguments", "use RUN, COPY, ENV, WORKDIR or USER")
        }
    }

    /// BuildKit skips its cache by stage.
    private mutating func skipCache() {
        if !skipsCache { lines.append("FROM cached AS forced") }
        skipsCache = true
    }

    private mutating func provision(_ arguments: String...) throws {
        // The script is mounted, or the log would show all of it.
        try add("USER 0:0")
        let words = ["/bin/sh", "/run/provision.sh"] + arguments
        try add("RUN --mount=source=provision.sh,target=/run/provision.sh \(words.jsonValue.encoded())")
        try add("USER \(user)")
    }

    private mutating func run(_ words: [String], as other: String) throws {
        if other != user { try add("USER \(Self.checked(user: other))") }
        let account = other.prefix { $0 != ":" }
        try add("ARG USER=\(account) LOGNAME=\(account)")
        try add("RUN \(words.jsonValue.encoded())")
        if other != user { try add("USER \(user)") }
    }

    private mutating func copy(_ source: String, in hash: String, to target: String, owner: String, mode: String?)
        throws
    {
        var options = "--chown=\(try Self.checked(user: owner))"
        if let mode {
            guard let bits = UInt16(mode, radix: 8), bits <= 0o7777 else {
                throw CoveyError(.invalid, "the mode is not octal")
            }
            options += " --chmod=\(String(bits, radix: 8))"
        }
        // The client has applied a pattern, so all that is below its fixed part is copied.
        let fixed = source.split(separator: "/").prefix { !$0.contains(where: "*?[".contains) }
        let paths = [([hash[...]] + fixed).joined(separator: "/"), target].map { Self.escaping(#"\"'$"#, in: $0) }
        try add("COPY \(options) \(paths.jsonValue.encoded())")
        uploads.insert(hash)
    }

    /// As in E2B, a value can name other variables, and `\$` is a dollar sign.
    private mutating func setVariables(_ arguments: [String]) throws {
        let pairs = try stride(from: 0, to: arguments.count, by: 2).map { index in
            guard Self.isWord(arguments[index]) else {
                throw CoveyError(.invalid, "a variable's name has other characters than letters, digits and _.-")
            }
            let value = Self.escaping(#"\""#, in: arguments[index + 1]).replacing(#"\\$"#, with: #"\$"#)
            let parts = value.unicodeScalars.split(separator: "\n", omittingEmptySubsequences: false).map { String($0) }
            return "\(arguments[index])=\"\(parts.joined(separator: "${\(Self.newline)}"))\""
        }
        if arguments.contains(where: { $0.utf8.contains(10) }) { try add("ARG \(Self.newline)") }
        try add("ENV \(pairs.joined(separator: " "))")
    }

    private mutating func add(_ line: String) throws {
        guard line.utf8.count < Self.longestLine else {
            throw CoveyError(.invalid, "it is longer than 64 KiB", remedy: "put the text in a file, and copy that")
        }
        guard !line.utf8.contains(where: { $0 == 0 || $0 == 10 }) else {
            throw CoveyError(.invalid, "it has a line break or a null byte")
        }
        lines.append(line)
    }

    private static func checked(user: String) throws -> String {
        guard user.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false).allSatisfy(isWord) else {
            throw CoveyError(.invalid, "the user is not valid", remedy: "use USER or USER:GROUP, by name or number")
        }
        return user
    }

    private static func isWord(_ text: some StringProtocol) -> Bool {
        !text.isEmpty && text.first != "-"
            && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "_.-".contains($0)) }
    }

    private static func escaping(_ special: String, in text: String) -> String {
        text.unicodeScalars.map { special.unicodeScalars.contains($0) ? "\\\($0)" : "\($0)" }.joined()
    }
}
