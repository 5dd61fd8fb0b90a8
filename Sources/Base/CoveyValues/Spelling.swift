/// Finds the word that a user probably meant.
package enum Spelling {
    /// The candidate with the fewest edits from `word`, ignoring case; the first on a tie, nil if none is close.
    package static func closest(to word: String, in candidates: [String]) -> String? {
        let typed = Array(word.lowercased().utf8)
        let limit = typed.count < 6 ? 1 : 2
        var best: (word: String, edits: Int)?
        for candidate in candidates where abs(candidate.utf8.count - typed.count) <= limit {
            let edits = distance(typed, Array(candidate.lowercased().utf8))
            if edits < (best?.edits ?? limit + 1) { best = (candidate, edits) }
        }
        if let best { return best.word }
        let completions = candidates.filter { $0.hasPrefix(word) }
        return typed.count >= 3 && completions.count == 1 ? completions.first : nil
    }

    /// Insertions, deletions, substitutions and swaps of neighbours (optimal string alignment).
    private static func distance(_ left: [UInt8], _ right: [UInt8]) -> Int {
        var rows = [Array(0...right.count)]
        for i in left.indices {
            var row = [i + 1]
            for j in right.indices {
                let substitution = rows[i][j] + (left[i] == right[j] ? 0 : 1)
                var edits = min(substitution, min(rows[i][j + 1], row[j]) + 1)
                if i > 0, j > 0, left[i] == right[j - 1], left[i - 1] == right[j] {
                    edits = min(edits, rows[i - 1][j - 1] + 1)
                }
                row.append(edits)
            }
            rows.append(row)
        }
        return rows[left.count][right.count]
    }
}

extension RawRepresentable where Self: CaseIterable, RawValue == String {
    /// The case whose raw value is `text` in any letter case.
    package init?(ignoringCase text: String) {
        let word = InputText.trimmed(text).lowercased()
        guard let match = Self.allCases.first(where: { $0.rawValue.lowercased() == word }) else { return nil }
        self = match
    }
}
