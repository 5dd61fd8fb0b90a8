internal import CYaml
package import CoveyValues

/// Checks a YAML text before Yams composes it.
///
/// Yams hashes each key in full. If that is an alias of a list of aliases, the time is exponential in the text's length.
package struct YAMLKeys {
    /// A map or list that has not ended yet.
    private struct Level {
        let isMap: Bool
        /// Whether it is a key, or a part of one.
        let isInKey: Bool
        var nodes: Int = 0
    }

    private var levels: [Level] = []
    /// The anchors that maps and lists have had.
    private var anchors: Set<String> = []

    /// Refuses a key with an alias of a map or a list. Other errors are left to Yams. Errors: ``ErrorCode/invalid``.
    package static func check(_ text: String, path: String) throws(CoveyError) {
        let bytes: [UInt8] = Array(text.utf8)
        let found: yaml_mark_t? = bytes.withUnsafeBufferPointer { firstAliasedKey(in: $0) }
        guard let found else { return }
        throw CoveyError(
            .invalid, "\(path):\(found.line + 1):\(found.column + 1): a key cannot be an alias of a map or a list",
            remedy: "write the key as text, or merge a map with <<: *ANCHOR")
    }

    private static func firstAliasedKey(in bytes: UnsafeBufferPointer<UInt8>) -> yaml_mark_t? {
        guard !bytes.isEmpty else { return nil }
        // The parser keeps its own address.
        let parser: UnsafeMutablePointer<yaml_parser_t> = .allocate(capacity: 1)
        defer { parser.deallocate() }
        guard yaml_parser_initialize(parser) == 1 else { return nil }
        defer { yaml_parser_delete(parser) }
        yaml_parser_set_encoding(parser, YAML_UTF8_ENCODING)
        yaml_parser_set_input_string(parser, bytes.baseAddress, bytes.count)
        var keys: YAMLKeys = YAMLKeys()
        while true {
            var event: yaml_event_t = yaml_event_t()
            guard yaml_parser_parse(parser, &event) == 1 else { return nil }
            defer { yaml_event_delete(&event) }
            if event.type == YAML_STREAM_END_EVENT { return nil }
            if !keys.accepts(event) { return event.start_mark }
        }
    }

    private mutating func accepts(_ event: yaml_event_t) -> Bool {
        switch event.type {
        case YAML_MAPPING_START_EVENT: begin(isMap: true, anchor: event.data.mapping_start.anchor)
        case YAML_SEQUENCE_START_EVENT: begin(isMap: false, anchor: event.data.sequence_start.anchor)
        case YAML_MAPPING_END_EVENT, YAML_SEQUENCE_END_EVENT: _ = levels.popLast()
        case YAML_SCALAR_EVENT: _ = countNode()
        case YAML_ALIAS_EVENT:
            guard countNode(), let name = Self.name(event.data.alias.anchor) else { return true }
            return !anchors.contains(name)
        default: break
        }
        return true
    }

    private mutating func begin(isMap: Bool, anchor: UnsafeMutablePointer<UInt8>?) {
        if let name = Self.name(anchor) { anchors.insert(name) }
        let isInKey: Bool = countNode()
        levels.append(Level(isMap: isMap, isInKey: isInKey))
    }

    /// Returns whether the node is a key, or a part of one.
    private mutating func countNode() -> Bool {
        guard let parent = levels.last else { return false }
        levels[levels.count - 1].nodes += 1
        return parent.isInKey || (parent.isMap && parent.nodes.isMultiple(of: 2))
    }

    private static func name(_ anchor: UnsafeMutablePointer<UInt8>?) -> String? {
        guard let anchor else { return nil }
        return String(cString: UnsafePointer<UInt8>(anchor))
    }
}
