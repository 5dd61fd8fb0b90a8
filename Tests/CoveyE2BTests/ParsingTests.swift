import CoveyHTTP
import CoveyModel
import CoveySystem
import Testing

@testable import CoveyE2B

@Suite("What E2B's clients send")
struct ParsingTests {
    private static let form =
        "--b\r\nContent-Disposition: form-data; name=other\r\n\r\nx\r\n"
        + "--b\r\ncontent-disposition: form-data; name=\"file\"; filename=\"a; %22b\\\\=é\"\r\n\r\none\r\n--\r\r\n"
        + "--b\r\nContent-Disposition: form-data; name=file; filename=empty\r\n\r\n\r\n--b--"
    /// "abc"
    private static let gzip: [UInt8] = [31, 139, 8, 0, 0, 0, 0, 0, 0, 3, 75, 76, 74, 6, 0, 194, 65, 36, 53, 3, 0, 0, 0]

    private func source(_ bytes: some Sequence<UInt8>, by size: Int) -> ByteSource {
        let all = ArraySlice(bytes)
        let rest = Guarded(all)
        return {
            rest.use { rest in
                defer { rest = rest.dropFirst(size) }
                return rest.isEmpty ? nil : Array(rest.prefix(size))
            }
        }
    }

    private func text(_ next: ByteSource) async throws -> String {
        var bytes: [UInt8] = []
        while let part = try await next() { bytes += part }
        return String(decoding: bytes, as: UTF8.self)
    }

    private func files(_ source: @escaping ByteSource) async throws -> [String] {
        let reader = MultipartReader(boundary: "b", source)
        var found: [String] = []
        while let name = try await reader.nextFile() { found += [name, try await text(reader.next)] }
        return found
    }

    private func fields(_ json: String) throws -> Fields { try Fields(json: Array(json.utf8)) }

    @Test("uploads are read however they are split", arguments: [1, 2, 3, 7, 1000])
    func split(size: Int) async throws {
        #expect(try await files(source(Self.form.utf8, by: size)) == ["a; \"b\\=é", "one\r\n--\r", "empty", ""])
        #expect(try await text(GzipReader(source(Self.gzip + Self.gzip, by: size)).next) == "abcabc")
    }

    @Test("an upload that is cut off anywhere fails")
    func cutOff() async throws {
        for count in 0..<Self.form.utf8.count {
            await #expect(throws: CoveyError.self) { try await files(source(Self.form.utf8.prefix(count), by: 9)) }
        }
        for count in 0..<Self.gzip.count {
            await #expect(throws: CoveyError.self) {
                try await text(GzipReader(source(Self.gzip.prefix(count), by: 9)).next)
            }
        }
    }

    @Test(
        "a guest's response ends where its framing says, however it is split",
        arguments: [
            (
                "GET", "103 Hints\r\n\r\nHTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2;x=y\r\n42\r\n0\r\n\r\n",
                "42"
            ),
            ("GET", "200 OK\r\n\r\nto the end", "to the end"), ("HEAD", "200 OK\r\nContent-Length: 9\r\n\r\n", ""),
            ("GET", "200 OK\r\nContent-Length: 1\r\n\r\nxHTTP/1.1 200 OK\r\n\r\n", "x"),
            ("GET", "101 Go\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n\0raw\r\n", "\0raw\r\n"),
            ("GET", "200 OK\r\nContent-Length: 9\r\n\r\nshort", nil), ("GET", "200", nil),
            ("GET", "200 OK\r\nTransfer-Encoding: chunked\r\nContent-Length: 1\r\n\r\n0\r\n\r\n", nil),
        ] as [(String, String, String?)])
    func response(method: String, raw: String, body: String?) async throws {
        func read(_ bytes: [UInt8], by size: Int) async throws -> String {
            let request = try await OutgoingRequest(method, "/", headers: []) { _ in }
            var reader = try await request.response(from: source(bytes, by: size))
            var all: [UInt8] = []
            while let part = try await reader.next() { all += part }
            return String(decoding: all, as: UTF8.self)
        }
        let bytes = Array("HTTP/1.1 \(raw)".utf8)
        for size in [1, 3, 1000] { #expect(await (try? read(bytes, by: size)) == body) }
        // Whatever a guest changes, the reader ends, and invents nothing.
        for index in bytes.indices {
            for byte: UInt8 in [0, 10, 32, 49] {
                var changed = bytes
                changed[index] = byte
                #expect(await (try? read(changed, by: 50))?.count ?? 0 < bytes.count)
            }
        }
    }

    @Test(
        "an option that is not honoured is refused by name",
        arguments: [
            ("iam", #"{"iam": {"tokens": {"a": 1}}}"#), ("later", #"{"later": false}"#),
            ("timeout", #"{"timeout": -1}"#),
            ("egressProxy", #"{"network": {"egressProxy": {"address": "x"}}}"#),
            ("dnsServers", #"{"network": {"dnsServers": ["192.0.2.1"]}}"#),
            ("exposeLocalhostPorts", #"{"network": {"exposeLocalhostPorts": false}}"#),
            ("pausedRetentionSeconds", #"{"pausedRetentionSeconds": 3600}"#),
            ("maskRequestHost", #"{"network": {"maskRequestHost": "a\r\nB: c"}}"#),
        ])
    func refused(name: String, json: String) {
        let error = #expect(throws: CoveyError.self) { try SandboxOptions(fields(json)) }
        #expect(error?.message.contains(name) == true)
    }

    @Test("network lists become an egress policy")
    func rules() throws {
        func policy(_ json: String, internet: Bool = true) throws -> String? {
            try NetworkRules.policy(fields(json), allowsInternet: internet)?.description
        }
        #expect(try policy("{}") == nil)
        #expect(try policy("{}", internet: false) == "closed")
        #expect(try policy(#"{"denyOut": ["0.0.0.0/0"], "allowOut": ["*.example.com"]}"#) == "*.example.com")
        #expect(
            try policy(#"{"denyOut": ["192.0.2.0/24"], "allowOut": ["192.0.2.1"]}"#)
                == "open,!192.0.2.0/24,192.0.2.1/32")
        #expect(throws: CoveyError.self) { try policy(#"{"denyOut": ["192.0.2.1"], "allowOut": ["example.com"]}"#) }
    }

    @Test("a sandbox from a snapshot gets the egress that its request states, and inherits it otherwise")
    func egressOverSnapshot() throws {
        var snapshot = MachineSpec(image: "dev")
        snapshot.egress = .closed
        func egress(_ json: String, sendsDefaults: Bool = false) throws -> String? {
            try NetworkRules.claim(fields(json), over: snapshot, sendsDefaults: sendsDefaults).egress?.description
        }
        #expect(try egress("{}") == nil)
        #expect(try egress(#"{"allow_internet_access": true}"#) == "open")
        #expect(try egress(#"{"allow_internet_access": true}"#, sendsDefaults: true) == nil)
        #expect(try egress(#"{"allow_internet_access": false}"#, sendsDefaults: true) == "closed")
        #expect(try egress(#"{"network": {"denyOut": []}}"#) == "open")
        #expect(try egress(#"{"network": {"denyOut": ["0.0.0.0/0"], "allowOut": ["a.example"]}}"#) == "a.example")
        #expect(
            try egress(#"{"network": {"denyOut": ["0.0.0.0/0", "::/0"], "allowOut": ["0.0.0.0/0"]}}"#)
                == "open,!::/0,0.0.0.0/0")
        #expect(throws: CoveyError.self) { try egress(#"{"network": {"allowOut": ["a.example"]}}"#) }
    }

    @Test("a sandbox from a snapshot gets the secrets that its rules name, and inherits them without rules")
    func secretsOverSnapshot() throws {
        var snapshot = MachineSpec(image: "dev")
        var given = SecretChange(added: [try #require(SecretUse("TOKEN=github"))])
        given.headers = [HeaderRule(host: try HostPattern(checking: "a.example"), name: "Key", value: "${secrets.key}")]
        given.apply(to: &snapshot)
        func secrets(_ json: String) throws -> [String] {
            var spec = snapshot
            try NetworkRules.claim(fields(json), over: snapshot, sendsDefaults: false).secrets.apply(to: &spec)
            return spec.secretNames
        }
        #expect(try secrets("{}") == ["github", "key"])
        #expect(try secrets(#"{"network": {"rules": {}}}"#) == [])
        let rule = #"{"b.example": [{"transform": {"headers": {"Key": "${e2b.secrets.own}"}}}]}"#
        #expect(try secrets("{\"network\": {\"rules\": \(rule)}}") == ["own"])
    }

    @Test("only a sandbox's host name is taken from the console")
    func hosts() {
        let id = "s" + String(repeating: "a1", count: 18) + "-2"
        #expect(SandboxKeys.route(host: "80-\(id).localhost:7480").map { "\($0) \($1)" } == "80 \(id)")
        for host in ["localhost:7480", "10-staging.example.com", "99999-\(id).localhost", ""] {
            #expect(SandboxKeys.route(host: host) == nil)
        }
    }
}
