internal import CoveyModel

extension Timestamp {
    /// `2026-01-02T03:04:05Z`: as fine as people need it.
    var inSeconds: String { "\(description.prefix(19))Z" }
}

/// Columns of text with two spaces between them.
struct Table {
    /// The heads.
    let heads: [String]
    /// The cells, as many as heads in each row.
    var rows: [[String]] = []

    init(_ heads: String...) { self.heads = heads }

    /// The text; the last column is not padded.
    var text: String {
        let all = [heads] + rows.map { $0.map(TerminalText.line) }
        let lengths = all.map { $0.map(\.count) }
        let widths = heads.indices.map { column in lengths.lazy.map { $0[column] }.max() ?? 0 }
        var text = ""
        for (row, lengths) in zip(all, lengths) {
            for (column, cell) in row.enumerated() {
                text += cell
                if column < row.count - 1 {
                    text += String(repeating: " ", count: widths[column] - lengths[column] + 2)
                }
            }
            text += "\n"
        }
        return text
    }
}

/// One column of a table: its head and how a cell is made.
struct Column<Item> {
    let head: String
    let cell: (Item) -> String

    init(_ head: String, _ cell: @escaping (Item) -> String) {
        self.head = head
        self.cell = cell
    }
}
