/// Something of the host that costs a look, and is looked at again only when it may have changed.
actor Remembered<Value: Sendable> {
    private let read: @Sendable () async -> Value
    private let isFresh: @Sendable (Value, Duration) -> Bool
    private var last: (value: Value, read: ContinuousClock.Instant)?

    /// A value that is read by `read`, and again where `isFresh` says no of it and its age.
    init(
        _ read: @escaping @Sendable () async -> Value, isFresh: @escaping @Sendable (Value, Duration) -> Bool
    ) {
        self.read = read
        self.isFresh = isFresh
    }

    /// The value.
    func value() async -> Value {
        if let last, isFresh(last.value, last.read.duration(to: .now)) { return last.value }
        let value = await read()
        last = (value, .now)
        return value
    }
}
