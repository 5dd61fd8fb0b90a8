import CoveyModel
import Testing

@testable import CoveyConfiguration

@Suite struct WebhookSettingTests {
    private func load(_ url: String) throws -> ResolvedConfiguration {
        try ResolvedConfiguration.load(root: "/nonexistent", environment: ["COVEY_ALERTS_WEBHOOK": url])
    }

    @Test("only the webhook's host is shown")
    func shown() throws {
        let url: String = "https://hooks.example.com:8443/s3cret?key=s3cret"
        let resolved: ResolvedConfiguration = try load(url)
        #expect(resolved.configuration.alertsWebhook?.secret == url)
        #expect(resolved.settings.first { $0.key == "alerts.webhook" }?.value == "https://hooks.example.com:8443/…")
    }

    @Test(
        "a bad URL is refused, and not quoted",
        arguments: ["s3cret", "ftp://host/s3cret", "https:///s3cret", "https://u:s3cret@host/", "http://h/a s3cret"])
    func refused(url: String) {
        let error: CoveyError? = #expect(throws: CoveyError.self) { try load(url) }
        #expect(error?.message.hasPrefix("alerts.webhook from environment") == true)
        #expect(error?.description.contains("s3cret") == false)
    }

    @Test("a syntax error does not quote the URL")
    func syntax() {
        let error: CoveyError? = #expect(throws: CoveyError.self) {
            try ConfigurationFile.parse("alerts.webhook: https://host/s3cret: x\n", path: "config.yaml")
        }
        #expect(error?.description.contains("s3cret") == false)
    }
}
