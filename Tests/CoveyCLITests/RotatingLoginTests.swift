import Testing

@testable import CoveyCLI

struct RotatingLoginTests {
    @Test("a login with a refresh token gets a warning, and an API key in the same file does not")
    func warning() {
        #expect(KnownCredentials.rotates("/home/a/.codex/auth.json", content: Array(#"{"refresh_token":"x"}"#.utf8)))
        #expect(!KnownCredentials.rotates("/home/a/.codex/auth.json", content: Array(#"{"OPENAI_API_KEY":"x"}"#.utf8)))
    }
}
