internal import NIOCore

/// Reads an HTTP proxy's response to `CONNECT`, as its bytes go on to the guest.
final class TunnelWatch: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer

    enum Outcome: Equatable {
        case opened
        /// If the response has ended, the guest may ask again, as it does with credentials.
        case refused(status: Int, hasEnded: Bool)
    }

    private let isRepeat: Bool
    private var done: ((Outcome) -> Void)?
    private var head: [UInt8] = []
    private var status: Int?
    private var bodyLeft = 0

    /// - Parameter isRepeat: Whether the guest has had its response already, and must not see this one.
    init(isRepeat: Bool, done: @escaping (Outcome) -> Void) {
        self.isRepeat = isRepeat
        self.done = done
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard done != nil else { return context.fireChannelRead(data) }
        let outcome = read(Self.unwrapInboundIn(data).readableBytesView)
        if !isRepeat { context.fireChannelRead(data) }
        guard let outcome, let done = done.take() else { return }
        context.fireChannelReadComplete()
        context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
        done(outcome)
    }

    private func read(_ bytes: ByteBufferView) -> Outcome? {
        if let status {
            bodyLeft -= bytes.count
            return bodyLeft > 0 ? nil : .refused(status: status, hasEnded: bodyLeft == 0)
        }
        head += bytes
        guard let end = head.firstRange(of: [10, 13, 10])?.upperBound ?? head.firstRange(of: [10, 10])?.upperBound
        else {
            return head.count > Greeting.limit ? .refused(status: 0, hasEnded: false) : nil
        }
        let lines = head[..<end].split { $0 == 10 || $0 == 13 }.map { String(decoding: $0, as: UTF8.self).lowercased() }
        let code = lines.first?.split(separator: " ").dropFirst().first.flatMap { Int($0) } ?? 0
        if (200..<300).contains(code) { return .opened }
        let field = "content-length:"
        let length = lines.first { $0.hasPrefix(field) }.flatMap { Int32($0.dropFirst(field.count).drop { $0 == " " }) }
        guard let length else { return .refused(status: code, hasEnded: false) }
        status = code
        bodyLeft = Int(length) - (head.count - end)
        return read(ByteBufferView())
    }
}
