internal import CoveyModel

/// One page of things in the order of their keys.
struct Page<Item: Sendable>: Sendable {
    private static var largest: Int { 500 }

    let items: [Item]
    /// Where the next page begins; empty after the last.
    let next: String

    /// - Parameters:
    ///   - token: The key behind which the page begins; empty for the first.
    ///   - size: At most so many; 0 for as many as fit.
    init(_ all: [Item], size: Int32, token: String, key: (Item) -> String) throws(CoveyError) {
        let count = try Page.size(size)
        let rest = all.map { (key: key($0), item: $0) }.filter { token.isEmpty || $0.key > token }.sorted {
            $0.key < $1.key
        }
        items = rest.prefix(count).map(\.item)
        next = rest.count > count ? rest[count - 1].key : ""
    }

    /// How many items a request's `page_size` means.
    static func size(_ asked: Int32) throws(CoveyError) -> Int {
        guard asked >= 0 else { throw CoveyError(.invalid, "page_size is negative") }
        return asked == 0 ? largest : min(Int(asked), largest)
    }
}

extension CoveyModel.Metadata {
    /// Whether it passes a list's label filter.
    func has(_ wanted: [String: String]) -> Bool { wanted.allSatisfy { labels[$0] == $1 } }
}
