import CoveyModel
import CoveyTesting
import CoveyWebhook
import Testing

@Suite(.timeLimit(.minutes(1))) struct WebhookTests {
    private let body: [UInt8] = Array(#"{"text":"hello"}"#.utf8)

    @Test("the body is posted as JSON to the whole URL")
    func posts() async throws {
        let server: FakeServer = try FakeServer { _ in FakeServer.Answer() }
        try await Webhook(url: "http://\(server.host)/hook?token=s3cret").post(body)
        let request: FakeServer.Request = try #require(server.seen.first)
        #expect(request.method == "POST" && request.path == "/hook?token=s3cret")
        #expect(request.headers["content-type"] == "application/json" && request.body == body)
    }

    @Test("another status is an error without the token, and no redirect is followed", arguments: [307, 400, 503])
    func rejected(status: Int) async throws {
        let server: FakeServer = try FakeServer { _ in FakeServer.Answer(status: status, headers: ["Location": "/b"]) }
        let webhook: Webhook = Webhook(url: "http://\(server.host)/s3cret")
        let error: CoveyError? = await #expect(throws: CoveyError.self) { try await webhook.post(body) }
        #expect(error?.description == "the webhook at 127.0.0.1 responded with status \(status)")
        #expect(server.seen.count == 1)
    }

    @Test("a refused connection is an error without the token")
    func refused() async throws {
        let webhook: Webhook = Webhook(url: "http://127.0.0.1:\(try reservePorts())/s3cret")
        let error: CoveyError? = await #expect(throws: CoveyError.self) { try await webhook.post(body) }
        #expect(error?.code == .unavailable && error?.description.contains("s3cret") == false)
    }
}
