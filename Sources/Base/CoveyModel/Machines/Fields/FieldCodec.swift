/// Converts between an option's type and its canonical form in a stack file.
struct FieldCodec<Value: Sendable>: Sendable {
    var form: StackField.Form
    var canonical: @Sendable (String) -> [String]? = { [$0] }
    var decode: @Sendable (StackValue) -> Value?
    /// Returns nil for a value that means unset.
    var encode: @Sendable (Value) -> StackValue?
    var isCommand = false
    var unitHint: @Sendable (String) -> String? = { _ in nil }
    var fits: (@Sendable (StackValue, StackValue) -> Bool)?

    /// A value written as one string.
    static func text(
        _ parse: @escaping @Sendable (String) -> Value?, _ print: @escaping @Sendable (Value) -> String = { "\($0)" }
    ) -> Self {
        Self(
            form: .text(), canonical: { parse($0).map { [print($0)] } }, decode: { parse($0.shown) },
            encode: { .text(print($0)) })
    }

    /// An ordered list of these values.
    var list: FieldCodec<[Value]> { collection(sorted: false) }

    /// An unordered list of these values.
    var unordered: FieldCodec<[Value]> { collection(sorted: true) }

    /// This value, or `none` for nil.
    var orNone: FieldCodec<Value?> {
        FieldCodec<Value?>(
            form: form, canonical: { $0 == "none" ? [$0] : canonical($0) },
            decode: { $0 == .text("none") ? .some(nil) : decode($0).map { .some($0) } },
            encode: { $0.flatMap(encode) }, unitHint: unitHint)
    }

    /// This value, or ``StackValue/unset`` for nil.
    var orUnset: FieldCodec<Value?> {
        var codec = FieldCodec<Value?>(
            form: form, canonical: canonical, decode: { $0 == .unset ? .some(nil) : decode($0).map { .some($0) } },
            encode: { $0.flatMap(encode) }, unitHint: unitHint)
        if let fits { codec.fits = { $1 != .unset && fits($0, $1) } }
        return codec
    }

    /// The codec with a custom comparison of the existing and the declared value.
    func matching(_ matches: @escaping @Sendable (Value, Value) -> Bool) -> Self {
        var codec = self
        codec.fits = { existing, declared in
            guard let existing = decode(existing), let declared = decode(declared) else { return false }
            return matches(existing, declared)
        }
        return codec
    }

    private func collection(sorted: Bool) -> FieldCodec<[Value]> {
        FieldCodec<[Value]>(
            form: sorted ? .set : .list, canonical: canonical,
            decode: { if case .list(let items) = $0 { items.compactMap { decode(.text($0)) } } else { nil } },
            encode: { values in
                let items = values.compactMap { encode($0)?.shown }
                return .list(sorted ? items.sorted() : items)
            })
    }
}

/// The codecs that the option table uses.
enum Codecs {
    static let string = FieldCodec<String>.text { $0 }
    static let absolutePath = FieldCodec<String>.text { $0.hasPrefix("/") ? $0 : nil }
    static let flag = FieldCodec<Bool>(form: .flag, decode: { $0 == .flag(true) }, encode: { .flag($0) })
    static let map = FieldCodec<[String: String]>(
        form: .map, decode: { if case .map(let pairs) = $0 { pairs } else { nil } }, encode: { .map($0) })
    static let restart = FieldCodec<RestartPolicy>.text { RestartPolicy(input: $0) }
    static let egress = FieldCodec<EgressChoice>.text { EgressChoice($0) }
    static let group = FieldCodec<GroupRule>.text { GroupRule(text: $0) }
    static let probe = FieldCodec<Probe.Action>.text { Probe.Action($0) }
    static let tmpfs = FieldCodec<TmpfsMount>.text { $0.hasPrefix("/") ? try? TmpfsMount(text: $0) : nil }
    static let ulimit = FieldCodec<ResourceLimit>.text { try? ResourceLimit(text: $0) }
    static let scratch = FieldCodec<ScratchDisk>.text({ ScratchDisk($0) }, { mount("\($0.size)", $0.path) })
    static let volume = FieldCodec<VolumeMount>.text(
        { $0.contains(":" as Character) ? VolumeMount($0) : nil }, { mount($0.volume, $0.path, $0.readOnly) })
    static let share = FieldCodec<SharedFolder>.text(
        { $0.hasPrefix("/") ? SharedFolder($0) : nil },
        { mount($0.hostPath, $0.path, $0.readOnly) + ($0.noLock ? ":nolock" : "") })
    static let signal = FieldCodec<String>.text { LinuxSignal.number($0) == nil ? nil : $0 }
        .matching { LinuxSignal.number($0) == LinuxSignal.number($1) }

    static let ready = FieldCodec<String>.text {
        ["image", "agent", "booted"].contains($0) ? $0 : Probe.Action($0)?.description
    }

    /// An address that the declaration omits matches any.
    static let networks = FieldCodec<NetworkAttachment>.text({ NetworkAttachment($0) }, { $0.text }).list.matching {
        $0.elementsEqual($1) { existing, declared in
            guard existing.network == declared.network, existing.aliases == declared.aliases else { return false }
            if let address = declared.address, address != existing.address { return false }
            if let address = declared.address6, address != existing.address6 { return false }
            return declared.mac == nil || declared.mac == existing.mac
        }
    }

    /// A VM cannot reorder its volumes, and does not need to.
    static let volumes = volume.list.matching { Set($0) == Set($1) }

    /// The daemon never returns file contents, so only the guest paths are compared here. A plan adds the digests.
    static let files = FieldCodec<HostFile>.text { HostFile($0) }.list.matching { existing, declared in
        let present: Set<String> = Set(existing.map(\.target))
        let wanted: Set<String> = Set(declared.map(\.target))
        return wanted.isSubset(of: present) && present.subtracting(wanted).isSubset(of: HostFile.seedPaths)
    }

    static var command: FieldCodec<[String]> {
        var codec = string.list
        codec.isCommand = true
        return codec
    }

    static var size: FieldCodec<ByteCount> {
        var codec = FieldCodec<ByteCount>.text { ByteCount($0) }
        codec.unitHint = { Int64($0).flatMap { ByteCount($0).missingUnitHint } }
        return codec
    }

    static var duration: FieldCodec<Duration> {
        var codec = FieldCodec<Duration>.text({ Duration(text: $0) }, { $0.text })
        codec.unitHint = { UInt($0).map { "a duration needs a unit: write \($0)s, \($0)m or \($0)h" } }
        return codec
    }

    /// Ranges are expanded to single ports.
    static var ports: FieldCodec<[PublishedPort]> {
        var codec = FieldCodec<PublishedPort>.text { PublishedPort($0) }.unordered
        codec.canonical = { PublishedPort.list($0)?.map(\.description) }
        return codec.matching { $0.compared(to: $1) == ([], []) }
    }

    static func number(_ range: ClosedRange<Int64>) -> FieldCodec<Int> {
        FieldCodec(form: .number(range), decode: { Int($0.shown) }, encode: { .number(Int64($0)) })
    }

    static func limit(_ operations: String) -> FieldCodec<TrafficLimit> {
        .text({ TrafficLimit($0, operations: operations) }, { $0.text(operations) })
    }

    static func choice<Value: RawRepresentable<String> & CaseIterable & Sendable>(_: Value.Type) -> FieldCodec<Value> {
        var codec = FieldCodec<Value>.text({ Value(ignoringCase: $0) }, { $0.rawValue })
        codec.form = .text(words: Value.allCases.map(\.rawValue))
        return codec
    }

    /// `SOURCE:PATH[:ro]`, without trailing slashes, as the daemon stores it.
    private static func mount(_ source: String, _ path: String, _ readOnly: Bool = false) -> String {
        var path = path
        while path.utf8.count > 1, path.hasSuffix("/") { path.removeLast() }
        return "\(source):\(path)\(readOnly ? ":ro" : "")"
    }
}
