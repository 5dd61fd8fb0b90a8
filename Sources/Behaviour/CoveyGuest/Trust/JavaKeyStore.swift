/// Covey's entries in Java's trust stores. Running `keytool` would add a JVM's start to that of the VM.
struct JavaKeyStore {
    private static let jksHeader: [UInt8] = [0xFE, 0xED, 0xFE, 0xED, 0, 0, 0, 2]

    // Object identifiers in DER. Sources: RFC 7292, and for the last two the JDK's PKCS12KeyStore.
    private static let pkcs: [UInt8] = [0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1]
    private static let data = der(6, pkcs + [7, 1])
    private static let certificateBag = der(6, pkcs + [12, 10, 1, 3])
    private static let x509 = der(6, pkcs + [9, 22, 1])
    private static let friendlyName = der(6, pkcs + [9, 20])
    private static let trustedUsage = der(6, [0x60, 0x86, 0x48, 1, 0x86, 0xF9, 0x66, 0xAD, 0xCA, 0x7B, 1, 1])
    private static let anyUsage = der(6, [0x55, 0x1D, 0x25, 0])

    private let entries: [(alias: String, content: [UInt8])]

    /// - Parameter certificates: In PEM form.
    init(_ certificates: [String]) {
        entries = certificates.compactMap { text in PEM.content(of: text).map { (PEM.name(of: text), $0) } }
    }

    /// A store in JKS or PKCS #12 form with these entries in the place of Covey's earlier ones. Nil if it is neither.
    func added(to store: [UInt8], password: String?) -> [UInt8]? {
        store.starts(with: Self.jksHeader) ? jks(store, password) : pkcs12(store)
    }

    private func jks(_ store: [UInt8], _ given: String?) -> [UInt8]? {
        func digest(_ body: some Sequence<UInt8>, _ password: String) -> [UInt8] {
            SHA1.digest(Self.utf16(password) + "Mighty Aphrodite".utf8 + body)
        }
        var rest = store.dropLast(20).dropFirst(Self.jksHeader.count)
        var others: [ArraySlice<UInt8>] = []
        var own: [UInt8] = []
        guard rest.number(4) != nil else { return nil }
        while !rest.isEmpty {
            let start = rest.startIndex
            guard let kind = rest.number(4), let alias = rest.vector(2), rest.take(8) != nil,
                kind == 2 || rest.vector(4) != nil, let count = kind == 2 ? 1 : rest.number(4),
                (0..<count).allSatisfy({ _ in rest.vector(2) != nil && rest.vector(4) != nil })
            else { return nil }
            let entry = store[start..<rest.startIndex]
            if alias.starts(with: PEM.namePrefix.utf8) { own += entry } else { others.append(entry) }
        }
        var wanted: [UInt8] = []
        for (alias, content) in entries {
            wanted += Self.number(2, 4) + Self.number(alias.utf8.count, 2) + alias.utf8 + Self.number(0, 8)
            wanted += Self.number(5, 2) + "X.509".utf8 + Self.number(content.count, 4) + content
        }
        if own == wanted { return store }
        let passwords = [given, "changeit"].compactMap(\.self)
        guard let password = passwords.first(where: { digest(store.dropLast(20), $0)[...] == store.suffix(20) }) else {
            return nil
        }
        var body = Self.jksHeader + Self.number(others.count + entries.count, 4)
        for entry in others { body += entry }
        body += wanted
        return body + digest(body, password)
    }

    /// The result has no MAC, like the JDK's own store, and Java then accepts it with any password.
    private func pkcs12(_ store: [UInt8]) -> [UInt8]? {
        guard let outer = store[...].children, outer.count >= 2, let parts = Self.items(ofData: outer[1]) else {
            return nil
        }
        let wanted = entries.map(Self.bag)
        let mark = Self.utf16(PEM.namePrefix)
        var own: [[UInt8]] = []
        var kept: [UInt8] = []
        for part in parts {
            guard var bags = Self.items(ofData: part) else {
                // It is encrypted.
                kept += part
                continue
            }
            func isOwn(_ bag: ArraySlice<UInt8>) -> Bool { bag.children?.last?.contains(mark) == true }
            own += bags.filter(isOwn).map { Array($0) }
            bags.removeAll(where: isOwn)
            if !bags.isEmpty { kept += Self.dataInfo(bags.reduce(into: []) { $0 += $1 }) }
        }
        if own == wanted { return store }
        if !wanted.isEmpty { kept += Self.dataInfo(Array(wanted.joined())) }
        return Self.der(0x30, outer[0] + Self.dataInfo(kept))
    }

    private static func bag(alias: String, content: [UInt8]) -> [UInt8] {
        let certificate = der(0x30, x509 + der(0xA0, der(4, content)))
        let name = der(0x30, friendlyName + der(0x31, der(0x1E, utf16(alias))))
        let trust = der(0x30, trustedUsage + der(0x31, anyUsage))
        return der(0x30, certificateBag + der(0xA0, certificate) + der(0x31, trust + name))
    }

    /// A `ContentInfo` of type `data` that has a sequence.
    private static func dataInfo(_ items: [UInt8]) -> [UInt8] { der(0x30, data + der(0xA0, der(4, der(0x30, items)))) }

    /// The reverse of ``dataInfo(_:)``. Nil for another type.
    private static func items(ofData info: ArraySlice<UInt8>) -> [ArraySlice<UInt8>]? {
        guard let fields = info.children, fields.count == 2, fields[0] == data[...] else { return nil }
        return fields[1].children?.first?.children?.first?.children
    }

    private static func der(_ tag: UInt8, _ content: [UInt8]) -> [UInt8] {
        let length = number(content.count, 4).drop { $0 == 0 }
        return [tag] + (content.count < 128 ? [UInt8(content.count)] : [0x80 | UInt8(length.count)] + length) + content
    }

    private static func number(_ value: Int, _ width: Int) -> [UInt8] {
        (0..<width).reversed().map { UInt8(truncatingIfNeeded: value >> (8 * $0)) }
    }

    private static func utf16(_ text: String) -> [UInt8] { text.utf16.flatMap { number(Int($0), 2) } }
}

extension ArraySlice<UInt8> {
    /// The DER elements within this one, each with its tag and length. Nil if they are not valid.
    fileprivate var children: [Self]? {
        var whole = self
        guard var rest = whole.element() else { return nil }
        var children: [Self] = []
        while !rest.isEmpty {
            let start = rest.startIndex
            guard rest.element() != nil else { return nil }
            children.append(self[start..<rest.startIndex])
        }
        return children
    }

    /// Takes a DER element, and returns its content.
    private mutating func element() -> Self? {
        guard take(1) != nil, let first = number(1) else { return nil }
        if first < 128 { return take(first) }
        return (129...132).contains(first) ? vector(first - 128) : nil
    }

    fileprivate mutating func take(_ length: Int) -> Self? {
        guard count >= length else { return nil }
        defer { self = dropFirst(length) }
        return prefix(length)
    }

    fileprivate mutating func number(_ width: Int) -> Int? { take(width)?.reduce(0) { $0 << 8 | Int($1) } }

    /// Bytes that follow their length.
    fileprivate mutating func vector(_ width: Int) -> Self? { number(width).flatMap { take($0) } }
}
