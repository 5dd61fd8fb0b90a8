internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import HTTPTypes

/// The routes below `/templates`. A template's id is its name.
struct TemplateRoutes {
    private static let lost = "this node does not know the build: its daemon has restarted, or another node runs it"

    let call: ControlCall

    private var client: CoveyClient { call.client }
    private var builds: TemplateBuilds { call.server.builds }
    private var library: TemplateLibrary { TemplateLibrary(client: client) }

    func respond(to path: [String]) async throws {
        var pattern = path
        for index in [1, 3] where index < path.count { pattern[index] = "*" }
        if path == ["templates", "tags"], !call.body.members.isEmpty { pattern = path }
        if path.count == 3, path[1] == "aliases" { pattern = ["templates", "aliases", "*"] }
        let exchange = call.exchange
        switch "\(exchange.head.method) /\(pattern.joined(separator: "/"))" {
        case "POST /templates": try await exchange.reply(.accepted, register())
        case "GET /templates/*/files/*":
            let files = TemplateFiles(keys: call.server.keys, exchange: exchange)
            try await exchange.reply(.created, files.offer(path[3], client, key: call.key))
        case "POST /templates/*/builds/*":
            try await start(path[3])
            try await exchange.reply(.accepted, nil)
        case "GET /templates/*/builds/*/status": try await exchange.reply(.ok, status(of: path[3], template: path[1]))
        case "GET /templates/aliases/*":
            guard try await exists(path[2]) else { throw CoveyError.notFound("template", path[2]) }
            try await exchange.reply(.ok, JSONValue.fields(["templateID": local(path[2]), "public": false]))
        case "GET /templates/*/tags":
            let named: [BuiltTemplate] = try await tags(of: path[1]).filter { !$0.isSuperseded }
            try await exchange.reply(.ok, named.map(json))
        case "POST /templates/tags": try await exchange.reply(.created, assignTags())
        case "DELETE /templates/tags":
            let name = try TemplateName(call.body.text("name") ?? "", in: client.tenant)
            let doomed = try name.tagged(call.body.texts("tags"))
            try await library.remove(tags(of: name.name).filter { $0.name.map(doomed.contains) == true })
        case "DELETE /templates/*":
            let deleted = try await ifFound {
                try await client.operations.complete(client.snapshots.delete(local(path[1]), .keepIfPossible))
            }
            if deleted == nil { try await library.remove(tags(of: path[1])) }
        case let route:
            throw CoveyError.refusing(
                "listing or describing templates and builds (\(route))",
                "use Template.exists, Template.get_tags or covey image ls")
        }
        if !exchange.hasBegun { try await exchange.reply(.noContent, nil) }
    }

    private func local(_ name: String) -> String { TemplateName.local(name, in: client.tenant) }

    private func register() async throws -> JSONValue {
        try call.body.allow("name", "alias", "tags", "cpuCount", "memoryMB", "minFreeDiskMb")
        try await requireBuildRights()
        let text = try call.body.text("name") ?? call.body.text("alias") ?? ""
        let name = try TemplateName(text, in: client.tenant)
        var names = try Set(name.tagged(call.body.texts("tags")))
        if names.isEmpty || text.contains(":") { names.insert(name) }
        // The default is E2B's.
        var settings = TemplateSettings(memory: .gibibytes(1))
        try settings.resize(as: call.body)
        let build = TemplateBuilds.Build(names: names.sorted { $0.tag < $1.tag }, settings: settings)
        try await builds.add(build, in: client.tenant)
        return .fields([
            "templateID": name.name, "buildID": build.id, "names": [name.name], "aliases": [name.name],
            "tags": build.names.map(\.tag), "public": false,
        ])
    }

    private func start(_ id: String) async throws {
        try await requireBuildRights()
        guard let build = await builds.find(id, in: client.tenant) else {
            throw CoveyError(.notFound, Self.lost, remedy: "build the template again")
        }
        do {
            let builder = try TemplateBuilder(build, call.body, client)
            await builds.start(id, in: client.tenant, builder.run)
        } catch {
            await builds.refuse(id, in: client.tenant, because: error)
            throw error
        }
    }

    private func status(of id: String, template: String) async throws -> JSONValue {
        try await require("vm:use")
        guard let offset = Int(call.target["logsOffset"] ?? "0"), offset >= 0 else {
            throw CoveyError(.invalid, "the parameter logsOffset is not valid")
        }
        let build = await builds.find(id, in: client.tenant)
        var phase = build?.phase ?? .error
        if build == nil, try await library.tags(of: template).contains(where: { $0.buildID == id }) { phase = .ready }
        let entries = build?.log.entries(from: offset) ?? []
        let status = JSONValue.fields([
            "templateID": template, "buildID": id, "status": phase.rawValue, "logEntries": entries,
            "logs": entries.compactMap { $0["message"] },
        ])
        guard phase == .error else { return status }
        let reason = build.map { "\($0.failure ?? "")\n\($0.log.tail)" } ?? "\(Self.lost): build the template again"
        return status.with(["reason": ["message": reason]])
    }

    /// A name without a tag also exists if it has only other tags than the default.
    private func exists(_ name: String) async throws -> Bool {
        let source = try await TemplateSource(name, client)
        if case .image = source, try await !library.tags(of: name).isEmpty { return true }
        return try await source.exists(client)
    }

    private func assignTags() async throws -> JSONValue {
        let target = try TemplateName(call.body.text("target") ?? "", in: client.tenant)
        let names = try target.tagged(call.body.texts("tags"))
        guard let template = try await library.find(target) else { throw CoveyError.notFound("template", "\(target)") }
        try await library.publish(template, as: names, build: template.buildID)
        return .fields(["buildID": template.buildID, "tags": names.map(\.tag)])
    }

    private func tags(of name: String) async throws -> [BuiltTemplate] {
        let found = try await library.tags(of: name)
        guard !found.isEmpty else { throw CoveyError.notFound("template", name) }
        return found
    }

    private func json(_ tag: BuiltTemplate) -> JSONValue {
        .fields(["tag": tag.name?.tag, "buildID": tag.buildID, "createdAt": "\(tag.image.metadata.createdAt)"])
    }

    /// The daemon checks each step of a build. This keeps others from taking the room for builds.
    private func requireBuildRights() async throws { try await require("image:create") }

    private func require(_ permission: String) async throws {
        guard try await client.access.can(permission) else {
            throw CoveyError(
                .denied, "template builds need the permission \(permission)", remedy: "use an operator's key")
        }
    }
}
