import CoveyAPI
import CoveyClient
import CoveyModel
import CoveyRepositories
import FoundationEssentials
import NIOCore
import Synchronization
import Testing

@testable import CoveyServer

@Suite("Logins to the web console", .timeLimit(.minutes(10)))
struct HTTPSessionTests {
    private func logIn(_ http: RawHTTP, _ body: String) async throws -> (cookie: String, key: String) {
        let response = try await http("POST", "/v1/session", body)
        let header = try #require(response.headers["set-cookie"], "\(response)")
        #expect(header.contains("; HttpOnly; SameSite=Strict") && !header.contains(APITokenText.prefix))
        return ("Cookie: other=1; \(header.prefix { $0 != ";" })", try #require(response["key"]?.text))
    }

    private func code(_ url: String) -> String { #"{"code":"\#(url.drop { $0 != "#" }.dropFirst())"}"# }

    @Test("a URL works once, its session needs the cookie and the key, and logging out revokes it")
    func session() async throws {
        try await TestCluster.withHTTP { cluster, admin in
            let http = RawHTTP(port: admin.port)
            let url = try await cluster.local { try await $0.access.loginURL(role: "viewer").url }
            let (cookie, key) = try await logIn(http, code(url))
            #expect(try await http("POST", "/v1/session", code(url)).status == 401)
            let both = [cookie, "Covey-Session-Key: \(key)"]
            #expect(try await http("GET", "/v1/vms", headers: both).status == 200)
            #expect(try await http("POST", "/v1/vms/web/stop", headers: both).status == 403)
            let permissions = try await http("GET", "/v1/auth/permissions", headers: both)
            #expect(permissions.body.contains("vm:read") && !permissions.body.contains("vm:use"))
            #expect(permissions["cluster"] == .array([]))
            for headers in [[cookie], [both[1]], [cookie, "Covey-Session-Key: \(String(key.reversed()))"]] {
                #expect(try await http("GET", "/v1/vms", headers: headers).status == 401)
            }
            #expect(
                try await http("DELETE", "/v1/session", headers: both).headers["set-cookie"]?.contains("Max-Age=0")
                    == true)
            #expect(try await http("GET", "/v1/vms", headers: both).status == 401)
        }
    }

    @Test("a remote user's session has its own token, which survives logging out, and it can ask for no more")
    func remote() async throws {
        try await TestCluster.withHTTP { cluster, admin in
            let (http, token) = (RawHTTP(port: admin.port), try await cluster.token("operator"))
            try await cluster.addMachine("own")
            let url = try await cluster.remote(token) { try await $0.access.loginURL(role: nil).url }
            for body in [code(url), #"{"token":"\#(token)"}"#] {
                let (cookie, key) = try await logIn(http, body)
                let offer = RawHTTP.handshake + [cookie, "Sec-WebSocket-Protocol: covey, key.\(key)"]
                try await http.open("/v1/vms/own/console", headers: offer) { head, _ in
                    #expect(head.status == 101 && head.headers["sec-websocket-protocol"] == "covey")
                }
                #expect(
                    try await http("DELETE", "/v1/session", headers: [cookie, "Covey-Session-Key: \(key)"]).status
                        == 200)
            }
            let user = RawHTTP(port: http.port, token: token)
            for body in ["{}", #"{"role":"viewer"}"#] {
                #expect(try await user("POST", "/v1/auth/login-url", body).status == 403)
            }
            #expect(try await http("POST", "/v1/session", #"{"token":"wrong"}"#).status == 401)
        }
    }

    @Test("a code expires, and one caller's codes do not push out another's")
    func codes() {
        let (codes, session) = (LoginCodes(), SessionCookie(token: "t", ownsToken: false))
        let (kept, late) = (codes.issue(session, for: "a", at: .zero), codes.issue(session, for: "a", at: .zero))
        let many = (0..<100).map { _ in codes.issue(session, for: "b", at: .zero) }
        #expect(many.compactMap { codes.redeem($0, at: .zero) }.count == 16)
        #expect(codes.redeem(kept, at: .seconds(299)) != nil && codes.redeem(late, at: .seconds(300)) == nil)
    }

    @Test("pages have a strict content security policy, and every view is the one page")
    func pages() async throws {
        try await TestCluster.withHTTP { _, admin in
            let http = RawHTTP(port: admin.port)
            let page = try await http("GET", "/")
            let view = try await http("GET", "/vms/web/logs", headers: ["Accept: text/html"])
            #expect(try await http("GET", "/vms").status == 404)
            #expect(page.status == 200 && page.body == view.body && page.body.contains("<title>"))
            let policy = try #require(page.headers["content-security-policy"])
            #expect(policy.contains("default-src 'none'; script-src 'self';") && !policy.contains("unsafe"))
        }
    }
}
