internal import CoveyModel
internal import CoveyVMM
internal import FoundationEssentials

/// What a VMM's event monitor wrote, among what it logs: objects that begin and end with a brace at the start of a line.
/// Source: Cloud Hypervisor, docs/event-monitor.md.
enum EventLog {
    /// The descriptor that it is told to write events to: standard error, which the guard keeps the first 64 KiB of.
    static let number: Int32 = 2

    /// An event's source and name: `vm.booted`.
    static func names(in log: [UInt8]) -> [String] {
        var names: [String] = []
        var object: [UInt8] = []
        for line in log.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: true) {
            if line.elementsEqual("{".utf8) { object = [] }
            object += line
            if line.elementsEqual("}".utf8) {
                if let event = event(object) { names.append(event) }
                object = []
            }
        }
        return names
    }

    private struct Event: Decodable {
        var source: String
        var event: String
    }

    private static func event(_ object: [UInt8]) -> String? {
        // What is no event is a line of the log that looks like one.
        do {
            let event = try JSONDecoder().decode(Event.self, from: Data(object))
            return "\(event.source).\(event.event)"
        } catch { return nil }
    }

    /// The log without its events: what the VMM had to say.
    static func text(_ log: [UInt8]) -> String {
        var lines: [Substring] = []
        var isInside = false
        let text = String(decoding: log, as: UTF8.self)
        for line in text.split(separator: "\n") {
            if line == "{" { isInside = true }
            if !isInside { lines.append(line) }
            if line == "}" { isInside = false }
        }
        return lines.suffix(3).joined(separator: "; ")
    }
}

/// What a VMM's events mean, as they come. A guest that resets itself would be booted again by the VMM; here a reset
/// ends it.
struct EventReading: Hashable, Sendable {
    /// The events that nothing follows but the VMM's end.
    static let ends: Set<String> = ["vm.rebooting", "vmm.shutdown"]

    /// Whether one of them has come.
    private(set) var isEnding = false

    /// What is to be done about an event.
    enum Step: Hashable, Sendable {
        /// Tell of it.
        case tell(VMMEvent)
        /// End the VMM.
        case end
    }

    /// Takes the next event of the log.
    mutating func take(_ name: String) -> [Step] {
        guard !isEnding else { return [] }
        switch name {
        case "vm.booted", "vm.resumed": return [.tell(.resumed)]
        case "vm.paused": return [.tell(.paused)]
        case "vm.rebooting":
            isEnding = true
            return [.tell(.guestReset), .end]
        case "vmm.shutdown":
            isEnding = true
            return [.tell(.guestPoweredOff)]
        case _: return []
        }
    }

    /// What is left to tell of a VMM that has ended.
    static func last(_ names: [String], _ status: ProcessExit?) -> [VMMEvent] {
        let end = VMMEvent.exited(status)
        if names.contains("vm.rebooting") { return [.guestReset, end] }
        // Nobody else makes it end with 0; the log may have been full.
        return names.contains("vmm.shutdown") || status == .exited(0) ? [.guestPoweredOff, end] : [end]
    }
}
