internal import NIOCore
internal import NIOHTTP1

/// NIO's HTTP decoder. After an upgrade it delivers all bytes as body parts, so the pipeline's types never change.
final class UpgradableDecoder<Head: Equatable, Written>: ByteToMessageDecoder {
    typealias InboundOut = HTTPPart<Head, ByteBuffer>

    let http: HTTPDecoder<InboundOut, Written>
    var isUpgraded = false

    init() {
        var limits = NIOHTTPDecoderLimitConfiguration()
        limits.maxHeaderListSize = 128 << 10
        http = HTTPDecoder(informationalResponseStrategy: .forward, limitConfiguration: limits)
    }

    /// The limit applies to what a client sends before its upgrade is accepted.
    var handler: any ChannelHandler { ByteToMessageHandler(self, maximumBufferSize: 256 << 10) }

    func decoderAdded(context: ChannelHandlerContext) { http.decoderAdded(context: context) }

    func decoderRemoved(context: ChannelHandlerContext) { http.decoderRemoved(context: context) }

    func decode(context: ChannelHandlerContext, buffer: inout ByteBuffer) throws -> DecodingState {
        if !isUpgraded { _ = try http.decode(context: context, buffer: &buffer) }
        if isUpgraded, let rest = buffer.readSlice(length: buffer.readableBytes) {
            context.fireChannelRead(Self.wrapInboundOut(.body(rest)))
        }
        return .needMoreData
    }

    func decodeLast(context: ChannelHandlerContext, buffer: inout ByteBuffer, seenEOF: Bool) throws -> DecodingState {
        if isUpgraded { return try decode(context: context, buffer: &buffer) }
        return try http.decodeLast(context: context, buffer: &buffer, seenEOF: seenEOF)
    }
}
