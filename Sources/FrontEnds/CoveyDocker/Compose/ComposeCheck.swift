package import CoveyClient
internal import CoveyHTTP
package import CoveyModel
internal import CoveySystem

/// Lists what Covey would refuse in a Compose project, or do differently. It applies the rules of the real requests, and
/// has the daemon validate each in a dry run.
package struct ComposeCheck: Sendable {
    /// Property names are printed keys.
    package struct Finding: Hashable, Encodable, Sendable {
        package enum Verdict: String, Encodable, Sendable { case refused, differs }

        /// Such as `services.web.volumes`.
        package let key: String
        package let verdict: Verdict
        package let message: String
    }

    private let client: CoveyClient

    package init(_ client: CoveyClient) { self.client = client }

    /// - Parameter project: The output of `docker compose config --format json`.
    package func findings(in project: JSONValue) async throws -> [Finding] {
        func section(_ name: String) -> [(key: String, value: JSONValue)] {
            (project[name]?.members ?? [:]).sorted { $0.key < $1.key }
        }
        let services = section("services").map { ComposeService(name: $0.key, keys: $0.value.members) }
        let architecture = try await client.nodes.local().status.architecture
        let groups = ComposeGroups(services, volumes: project["volumes"]?.members ?? [:])
        var found: [Finding] = []
        for service in services {
            for request in service.requests {
                let key = "services.\(service.name).\(request.key)"
                var own: [Finding] = []
                for part in request.parts { own += try await check(key) { try await warnings(for: part) } }
                if let whole = request.whole, !own.contains(where: { $0.verdict == .refused }) {
                    own = try await check(key) { try await warnings(for: whole) }
                }
                found += own
            }
            found += try await check("services.\(service.name).platform") {
                try architecture.check(platform: service.keys["platform"]?.text)
                return []
            }
            guard let text = groups.prediction(for: service) else { continue }
            found.append(Finding(key: "services.\(service.name)", verdict: .differs, message: text))
        }
        for (name, network) in section("networks") where network["external"] != .bool(true) {
            found += try await check("networks.\(name)") {
                _ = try NetworkRequest(Fields(Self.request(for: network)))
                return []
            }
        }
        for (name, volume) in section("volumes") where volume["external"] != .bool(true) {
            found += try await check("volumes.\(name)") {
                try VolumeOptions(Fields(volume), name: "driver", options: "driver_opts").checkEnforced()
                return []
            }
        }
        return found
    }

    private func check(_ key: String, _ warnings: () async throws -> [String]) async throws -> [Finding] {
        do { return try await warnings().map { Finding(key: key, verdict: .differs, message: $0) } } catch let error
            as CoveyError
            where [.invalid, .unsupported, .denied, .exhausted, .notFound].contains(error.code)
        { return [Finding(key: key, verdict: .refused, message: error.oneLine)] }
    }

    private func warnings(for body: JSONValue) async throws -> [String] {
        let socket = client.endpoint?.socket.map { DaemonEndpoint.dockerSocket(beside: $0) } ?? ""
        var request = try ContainerRequest(
            Fields(body.with(["Cmd": ["true"]])), image: ImageConfiguration(), named: ImageName.builtIn, id: "",
            settings: DockerSettings(socket: socket, group: nil, memory: .mebibytes(256)))
        request.vm.networks = nil
        for path in request.vm.shares.map(\.hostPath)
        where path != "/dev/null" && (try? FileFacts(path))?.kind == .other {
            throw CoveyError.refusing(
                "a bind mount of the socket or device \(path)", "reach the host's service over TCP, at host-gateway")
        }
        do { _ = try await client.machines.create(request.vm, steps: request.steps, dryRun: true) } catch let error
            as CoveyError
            where error.code == .notFound || error.code == .conflict
        {
            // The spec is valid. What it names may exist by the time of the real request.
        }
        return request.warnings
    }

    private static func request(for network: JSONValue) -> JSONValue {
        let pools = (network["ipam"]?["config"]?.elements ?? []).map {
            JSONValue.fields([
                "Subnet": $0["subnet"], "Gateway": $0["gateway"], "IPRange": $0["ip_range"],
                "AuxiliaryAddresses": $0["aux_addresses"],
            ])
        }
        return .fields([
            "Name": network["name"], "Driver": network["driver"], "Options": network["driver_opts"],
            "IPAM": JSONValue.fields(["Driver": network["ipam"]?["driver"], "Config": pools]),
        ])
    }
}
