import CoveyModel
import CoveyTesting
import Testing

@Suite("API tables")
struct APITableTests {
    private let table: APITable

    init() throws {
        table = try APITable(
            """
            GET /version - 200:string
            PUT /drives/{id} Drive 204:-
            Drive.count 1..32
            Drive.cache (Write back|Off)
            Drive.limits [Limit]
            Drive.flags {boolean}
            Limit.size 0.. required
            """)
    }

    @Test("a listed request is accepted, with the parameters of its path")
    func accepted() throws {
        let body = #"{"count":32,"cache":"Write back","limits":[{"size":9}],"flags":{"a":true}}"#
        let request = try table.check(method: "PUT", path: "/drives/root", body: Array(body.utf8))
        #expect(request.template == "/drives/{id}" && request.parameters == ["id": "root"])
        #expect(request.body?["cache"] == "Write back")
    }

    @Test(
        "a wrong body is refused, with the place",
        arguments: [
            (#"{"cores":2}"#, "body.cores is unknown"), (#"{"count":"1"}"#, "body.count must be 1..32"),
            (#"{"count":1.5}"#, "body.count"), (#"{"count":0}"#, "body.count"), (#"{"count":33}"#, "body.count"),
            (#"{"count":null}"#, "body.count"), (#"{"cache":"off"}"#, "body.cache"), ("[1]", "body must be Drive"),
            (#"{"flags":{"a":1}}"#, "body.flags.a"), (#"{"limits":[{}]}"#, "body.limits[0].size is missing"),
            (#"{"limits":[{"size":9300000000000000000}]}"#, "size must be"), ("{", "not JSON"), ("", "must be Drive"),
        ])
    func wrongBody(body: String, message: String) {
        let error = #expect(throws: CoveyError.self) {
            try table.check(method: "PUT", path: "/drives/a", body: Array(body.utf8))
        }
        #expect(error?.code == .invalid && error?.message.contains(message) == true, "\(String(describing: error))")
    }

    @Test(
        "an unknown path or method, or an unexpected body, is refused",
        arguments: [
            ("PUT", "/drive/a", ErrorCode.notFound), ("PUT", "/drives/", .notFound), ("PUT", "/drives/a/b", .notFound),
            ("DELETE", "/drives/a", .conflict), ("GET", "/version", .invalid),
        ])
    func wrongRequest(method: String, path: String, code: ErrorCode) {
        let error = #expect(throws: CoveyError.self) {
            try table.check(method: method, path: path, body: Array("{}".utf8))
        }
        #expect(error?.code == code)
    }

    @Test("a response must have a listed status and type")
    func responses() throws {
        let request = try table.check(method: "GET", path: "/version", body: [])
        try table.check(status: 200, response: "1", to: request)
        #expect(throws: CoveyError.self) { try table.check(status: 204, response: .null, to: request) }
        #expect(throws: CoveyError.self) { try table.check(status: 200, response: .integer(1), to: request) }
    }
}
