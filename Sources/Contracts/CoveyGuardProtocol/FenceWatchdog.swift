internal import CoveyValues

/// The watchdog device that resets the host if its guard cannot enforce the fence deadline.
package struct FenceWatchdog: Hashable, Sendable {
    /// The device.
    package let path: String
    /// The longest time from the last keep-alive to the reset.
    package let seconds: Int32

    /// Puts the parts together.
    package init(path: String, seconds: Int32) { (self.path, self.seconds) = (path, seconds) }

    /// Nil if the fields name no device.
    init?(from fields: FieldReader) throws(CoveyError) {
        guard let path = try fields.text(10) else { return nil }
        self.init(path: path, seconds: try fields.required(try fields.integer(11), "the watchdog's timeout"))
    }

    func write(to writer: inout FieldWriter) {
        writer.put(10, path)
        writer.put(11, seconds)
    }
}
