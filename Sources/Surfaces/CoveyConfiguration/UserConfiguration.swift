internal import CoveyModel
internal import CoveySystem
internal import CoveyText
internal import Yams

/// A credential that a user lets into workspaces.
package enum CredentialWish: Hashable, Sendable {
    /// A set of files that the command line knows by a name.
    case named(String)
    /// A file here, its path in the machine and its mode there.
    case file(from: String, to: String, mode: UInt32)
}

/// What a user sets for their own command line: `~/.config/covey/config.yaml`.
///
/// ```yaml
/// workspace:
///   image: debian
///   credentials:
///     - git
///     - from: ~/.npmrc
///       to: /root/.npmrc
///       mode: 0600
/// ```
package struct UserConfiguration: Hashable, Sendable {
    /// The image of workspaces that name none; nil is the command line's.
    package var workspaceImage: String?
    /// What goes into workspaces; empty is nothing.
    package var workspaceCredentials: [CredentialWish]

    /// Nothing is set.
    package init(workspaceImage: String? = nil, workspaceCredentials: [CredentialWish] = []) {
        self.workspaceImage = workspaceImage
        self.workspaceCredentials = workspaceCredentials
    }

    /// Reads a file; one that is not there sets nothing. Blocks. Errors: ``ErrorCode/invalid`` with the line.
    package init(file path: String) throws {
        let text: String
        do throws(CoveyError) { text = try TextFile(path).text } catch {
            guard error.code == .notFound else { throw error }
            self.init()
            return
        }
        self = try InputText.parse(text, path: path) { try UserConfiguration(text: $0, path: path) }
    }

    /// Reads a text. Errors: ``ErrorCode/invalid`` with the line.
    package init(text: String, path: String) throws {
        self.init()
        try YAMLKeys.check(text, path: path)
        let root: Yams.Node?
        do { root = try Yams.compose(yaml: text) } catch {
            throw CoveyError(.invalid, "\(path) is not valid YAML: \(error)")
        }
        guard let root, root.scalar?.string != "" else { return }
        for (key, value) in try UserConfiguration.entries(root, path, "the file") {
            guard key.string == "workspace" else { throw UserConfiguration.unknown(key, path) }
            for (key, value) in try UserConfiguration.entries(value, path, "workspace") {
                switch key.string {
                case "image" where value.isNull, "credentials" where value.isNull: break
                case "image":
                    guard let image = value.scalar?.string, !image.isEmpty else {
                        throw UserConfiguration.refusal(value, path, "workspace.image must be an image name")
                    }
                    workspaceImage = image
                case "credentials":
                    guard let list = value.sequence else {
                        throw UserConfiguration.refusal(value, path, "workspace.credentials must be a list")
                    }
                    workspaceCredentials = try list.map { try UserConfiguration.credential($0, path) }
                case _: throw UserConfiguration.unknown(key, path)
                }
            }
        }
    }

    private static func credential(_ node: Yams.Node, _ path: String) throws -> CredentialWish {
        if let name = node.scalar?.string, !name.isEmpty { return .named(name) }
        var (from, to, mode): (String?, String?, UInt32) = (nil, nil, 0o600)
        for (key, value) in try entries(node, path, "a credential") {
            guard let text = value.scalar?.string else {
                throw refusal(value, path, "a credential's value must be a string")
            }
            switch key.string {
            case "from": from = text
            case "to": to = text
            case "mode":
                guard let octal = UInt32(text, radix: 8), octal <= 0o777 else {
                    throw refusal(value, path, "\(text) is not a file mode such as 0600")
                }
                mode = octal
            case _: throw unknown(key, path)
            }
        }
        guard let from, let to else { throw refusal(node, path, "a credential needs both from: and to:") }
        return .file(from: from, to: to, mode: mode)
    }

    private static func entries(
        _ node: Yams.Node, _ path: String, _ what: String
    ) throws -> [(key: Yams.Node, value: Yams.Node)] {
        if node.isNull { return [] }
        guard let mapping = node.mapping else { throw refusal(node, path, "\(what) must be a map of settings") }
        return mapping.map { (key: $0.key, value: $0.value) }
    }

    private static func unknown(_ key: Yams.Node, _ path: String) -> CoveyError {
        refusal(key, path, "unknown key \(key.string ?? "")")
    }

    private static func refusal(_ node: Yams.Node, _ path: String, _ why: String) -> CoveyError {
        let line = node.mark.map { ":\($0.line)" } ?? ""
        return CoveyError(
            .invalid, "\(path)\(line): \(why)",
            remedy:
                "the keys are workspace.image and workspace.credentials (a list of names, or of from:, to: and mode:)")
    }
}
