/// Measures how long facts have held. A fact that a round does not ask about starts again.
struct Sightings<Fact: Hashable & Sendable>: Sendable {
    private var earlier: [Fact: Duration] = [:]
    private var current: [Fact: Duration] = [:]
    private var now = Duration.zero
    /// When time alone changes an answer of this round.
    private(set) var wake: Duration?

    mutating func beginRound(at instant: Duration) {
        earlier = current
        current = [:]
        now = instant
        wake = nil
    }

    mutating func has(_ fact: Fact, lasted time: Duration) -> Bool {
        let since = earlier[fact] ?? now
        current[fact] = since
        if now < since + time { wake = min(wake ?? since + time, since + time) }
        return now >= since + time
    }
}
