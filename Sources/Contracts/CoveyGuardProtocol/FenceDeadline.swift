package import CoveyValues

/// When the guard kills the processes that may be restarted on another node. It has no clock and does no I/O.
///
/// All instants are on `CLOCK_BOOTTIME`, which counts a suspend of the host.
package struct FenceDeadline: Hashable, Sendable {
    /// The epoch under which the covered processes run.
    package private(set) var epoch = ""
    /// From here on they must not run.
    package private(set) var deadline = Duration.zero
    /// The names of the processes that it applies to.
    package private(set) var covered: Set<String> = []
    /// What resets the host if the guard is frozen; nil is nothing.
    package var watchdog: FenceWatchdog?

    /// A deadline that has passed, and covers nothing.
    package init() {}

    /// Whether a process must not run now.
    package func forbids(_ name: String, at now: Duration) -> Bool { now >= deadline && covered.contains(name) }

    /// Whether a covered process runs or may start, so that a frozen guard would defeat the fence.
    package func isGuarding(at now: Duration, isRunning: (String) -> Bool) -> Bool {
        covered.contains { now < deadline || isRunning($0) }
    }

    /// Returns false if a new epoch has to wait until the processes of the old one are gone.
    package mutating func apply(_ change: FenceChange, isRunning: (String) -> Bool) -> Bool {
        switch change {
        case .extend(epoch, let until): deadline = max(deadline, until)
        case .extend(let new, let until):
            guard !covered.contains(where: isRunning) else {
                deadline = .zero
                return false
            }
            (epoch, deadline) = (new, until)
        case .shorten(let until): deadline = min(deadline, until)
        case .cover(let name): covered.insert(name)
        case .release(let name): covered.remove(name)
        }
        return true
    }

    /// Adds it to the guard's state.
    package func write(to writer: inout FieldWriter) {
        writer.put(1, epoch)
        writer.put(2, deadline.wholeMilliseconds)
        for name in covered.sorted() { writer.put(3, name) }
        watchdog?.write(to: &writer)
    }

    /// Reads it from the guard's state.
    package init(from fields: FieldReader) throws(CoveyError) {
        epoch = try fields.text(1) ?? ""
        deadline = .milliseconds(try fields.integer(2, Int64.self) ?? 0)
        covered = Set(try fields.texts(3))
        watchdog = try FenceWatchdog(from: fields)
    }
}

extension FenceChange {
    func write(to writer: inout FieldWriter) {
        let (kind, text, instant): (UInt8, String, Duration) =
            switch self {
            case .extend(let epoch, let until): (1, epoch, until)
            case .shorten(let until): (2, "", until)
            case .cover(let name): (3, name, .zero)
            case .release(let name): (4, name, .zero)
            }
        writer.put(1, kind)
        writer.put(2, text)
        writer.put(3, instant.wholeMilliseconds)
    }

    init(from fields: FieldReader) throws(CoveyError) {
        let (text, instant) = (try fields.text(2) ?? "", Duration.milliseconds(try fields.integer(3, Int64.self) ?? 0))
        switch try fields.integer(1, UInt8.self) {
        case 1: self = .extend(epoch: text, until: instant)
        case 2: self = .shorten(until: instant)
        case 3: self = .cover(text)
        case 4: self = .release(text)
        default: throw corrupt("an unknown change of the fence")
        }
    }
}
