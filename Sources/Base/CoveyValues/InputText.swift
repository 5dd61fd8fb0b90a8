/// Handles text as people type and paste it.
package enum InputText {
    /// The text without leading and trailing white space.
    package static func trimmed(_ text: String) -> String {
        var rest = text.drop(while: \.isWhitespace)
        while rest.last?.isWhitespace == true { rest.removeLast() }
        return String(rest)
    }

    /// The name of a character that looks like a space or like nothing, such as `a no-break space (U+00A0)`.
    package static func invisibleName(_ scalar: Unicode.Scalar) -> String? {
        let name: String
        switch scalar.value {
        case 0x09: name = "a tab"
        case 0xA0, 0x202F: name = "a no-break space"
        case 0x2000...0x200A, 0x205F, 0x3000: name = "a typographic space"
        case 0xAD, 0x200B...0x200F, 0x202A...0x202E, 0x2060: name = "a zero-width character"
        case 0xFEFF: name = "a byte order mark"
        case 0...0x08, 0x0B, 0x0C, 0x0E...0x1F, 0x7F...0x9F: name = "a control character"
        case _: return nil
        }
        let hex = String(scalar.value, radix: 16, uppercase: true)
        return "\(name) (U+\(String(repeating: "0", count: 4 - hex.count))\(hex))"
    }

    /// Runs a parser, and if it fails because of an invisible character, names that character and its position.
    ///
    /// Such characters are legal in values and comments, so one is blamed only if replacing it changes the outcome.
    package static func parse<Value>(
        _ text: String, path: String, with parser: (String) throws -> Value
    ) throws(CoveyError) -> Value {
        func attempt(_ text: String) -> Result<Value, CoveyError> {
            do { return .success(try parser(text)) } catch {
                return .failure(error as? CoveyError ?? CoveyError(.invalid, "\(path): \(error)"))
            }
        }
        let outcome = attempt(text)
        guard case .failure(let failure) = outcome else { return try outcome.get() }
        var scalars = Array(text.unicodeScalars)
        var (line, start, attempts) = (0, 0, 0)
        while start < scalars.count, attempts < mostAttempts {
            let end = scalars[start...].firstIndex(of: "\n") ?? scalars.count
            defer { start = end + 1 }
            line += 1
            let suspects = (start..<end).filter { invisibleName(scalars[$0]) != nil }
            guard let first = suspects.first, let name = invisibleName(scalars[first]) else { continue }
            for index in suspects { scalars[index] = " " }
            attempts += 1
            if case .failure(let other) = attempt(String(String.UnicodeScalarView(scalars))), other == failure {
                continue
            }
            throw CoveyError(
                .invalid, "\(path):\(line):\(first - start + 1): \(name) is not allowed here",
                remedy: "remove it from line \(line), or replace it with ordinary spaces")
        }
        throw failure
    }

    /// Each attempt parses the whole file again.
    private static let mostAttempts = 32
}
