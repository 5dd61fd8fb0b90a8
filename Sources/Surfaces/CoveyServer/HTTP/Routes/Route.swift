internal import HTTPTypes

/// Binds a method and a path below `/v1` to an RPC.
struct Route: Sendable {
    /// How the RPC's messages travel.
    enum Form: Sendable {
        /// One JSON object each way.
        case json
        /// Each response is a server-sent event.
        case events
        /// Plain text, or server-sent events if the caller asks for them.
        case logs
        /// The body is the bytes of the stream.
        case download, upload
        /// The same, for the one file in the stream's tar archive.
        case fileDownload, fileUpload
        /// A whole exec in one call.
        case command
        case socket
    }

    let method: HTTPRequest.Method
    /// A segment in braces stands for the request's field of that name.
    let path: String
    /// Such as `Images/Get`. The ``ServiceDeclaration`` sets it.
    var rpc = ""
    let form: Form

    static func get(_ path: String, _ form: Form = .json) -> Route {
        Route(method: .get, path: path, form: form)
    }

    static func post(_ path: String, _ form: Form = .json) -> Route {
        Route(method: .post, path: path, form: form)
    }

    static func put(_ path: String, _ form: Form = .json) -> Route {
        Route(method: .put, path: path, form: form)
    }

    static func patch(_ path: String) -> Route {
        Route(method: .patch, path: path, form: .json)
    }

    static func delete(_ path: String) -> Route {
        Route(method: .delete, path: path, form: .json)
    }
}
