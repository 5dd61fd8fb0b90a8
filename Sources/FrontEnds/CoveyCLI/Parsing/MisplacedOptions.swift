/// Covey's own options between the image or the VM and the first word of the command.
///
/// Docker gives them to the command, so either reading would surprise somebody.
struct MisplacedOptions: Error {
    /// The words before the image or the VM, from the verb on.
    private let head: [String]
    private let target: String
    private let options: [String]
    /// What follows the options.
    private let tail: [String]
    private let isImage: Bool

    /// Nil if `rest` does not start with one of Covey's options.
    ///
    /// - Parameters:
    ///   - line: The words up to and including the image or the VM.
    ///   - rest: The words after it.
    ///   - table: The verb's options.
    ///   - isImage: Whether an entrypoint could take the options.
    init?(after line: [String], rest: ArraySlice<String>, _ table: OptionTable, isImage: Bool) {
        var tail: ArraySlice<String> = rest
        while let word = tail.first, word.hasPrefix("-") {
            // After an image, a word such as -uroot starts the entrypoint's arguments.
            let isAttached: Bool = !isImage && table.detachingValue(word) != nil
            guard let count = table.valueCount(of: word) ?? (isAttached ? 0 : nil) else { break }
            tail = tail.dropFirst(count + 1)
        }
        guard let target = line.last, tail.count < rest.count else { return nil }
        self.head = Array(line.dropLast())
        self.target = target
        self.options = Array(rest.dropLast(tail.count))
        self.tail = Array(tail)
        self.isImage = isImage
    }

    var message: String {
        "\(options.first ?? "") is an option of covey, and cannot follow the \(isImage ? "image" : "VM") \(target)"
    }

    /// The line that gives the options to Covey.
    var forCovey: [String] { head + options + [target] + tail }

    /// The line that gives them to the command; nil if there is neither a command nor an entrypoint.
    var forCommand: [String]? {
        let start: [String] = head + [target, "--"]
        if isImage { return start + options + tail }
        let command: ArraySlice<String> = tail.dropFirst(tail.first == "--" ? 1 : 0)
        guard let name = command.first else { return nil }
        return start + [name] + options + Array(command.dropFirst())
    }

    /// The line for an image without an entrypoint, such as Docker's python, where `-- -m venv` would fail too.
    var namingCommand: [String]? {
        guard isImage, options.count > 1, options[0].count == 2, options[1].first?.isNumber == false,
            let image = target.split(separator: "/").last
        else { return nil }
        let name: String = String(image.prefix { $0 != ":" && $0 != "@" })
        return head + [target, name] + options + tail
    }
}
