extension RandomAccessCollection where Index == Int {
    /// The index of the first element that matches, or the end. No element after a match may fail to match.
    package func firstSortedIndex(where matches: (Element) -> Bool) -> Int {
        var low = startIndex
        var high = endIndex
        while low < high {
            let middle = (low + high) / 2
            if matches(self[middle]) { high = middle } else { low = middle + 1 }
        }
        return low
    }
}
