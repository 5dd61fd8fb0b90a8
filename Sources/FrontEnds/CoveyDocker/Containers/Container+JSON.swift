internal import CoveyBuild
internal import CoveyClient
internal import CoveyModel
internal import HTTPTypes

extension Container {
    /// The response of an inspect.
    func details(networks: [Network]) -> JSONValue {
        let endpoints = endpoints(networks)
        let bridge = endpoints[NetworkRoutes.bridge]
        return .fields([
            "Id": id, "Name": "/\(name)", "Created": "\(machine.metadata.createdAt)", "Path": arguments.first ?? "",
            "Args": Array(arguments.dropFirst()),
            "State": stateDetails, "Image": imageID, "RestartCount": machine.status.restarts, "Driver": "covey",
            "Platform": "linux",
            "SharedKernel": machine.status.sharedKernel.map { ["Id": $0.reason, "Description": $0.message] },
            "Config": fullConfig, "HostConfig": fullHostConfig, "Mounts": mounts,
            "NetworkSettings": JSONValue.fields([
                "Networks": endpoints, "Ports": bindings, "IPAddress": bridge?["IPAddress"] ?? "",
                "Gateway": bridge?["Gateway"] ?? "", "MacAddress": bridge?["MacAddress"] ?? "",
            ]),
        ])
    }

    /// An entry of a list.
    func summary(networks: [Network], now: Timestamp) -> JSONValue {
        let ports = bindings.sorted { $0.key < $1.key }.flatMap { key, places -> [JSONValue] in
            let port = JSONValue.fields(["PrivatePort": Int(key.halves("/").name), "Type": key.halves("/").value])
            return places?.map { port.with(["IP": $0["HostIp"], "PublicPort": $0["HostPort"].flatMap { Int($0) }]) }
                ?? [port]
        }
        return .fields([
            "Id": id, "Names": ["/\(name)"], "Image": image, "ImageID": imageID,
            "Created": machine.metadata.createdAt.seconds,
            "Command": arguments.map { $0.contains(" ") ? "'\($0)'" : $0 }.joined(separator: " "), "Ports": ports,
            "Labels": labels, "State": state,
            "Status": status(at: now), "HostConfig": ["NetworkMode": fullHostConfig["NetworkMode"]],
            "NetworkSettings": ["Networks": endpoints(networks)], "Mounts": mounts,
        ])
    }

    var fullConfig: JSONValue {
        let (spec, count) = (machine.spec, max(0, Int(saved["EntrypointLength"]?.whole ?? 0)))
        // The client's variables are saved by name, so that their values are stored once.
        let environment = (config["Env"]?.elements ?? []).compactMap(\.text).map { entry in
            spec.environment[entry].map { "\(entry)=\($0)" } ?? entry
        }
        let flags = ["AttachStdin", "AttachStdout", "AttachStderr", "OpenStdin", "StdinOnce", "Tty"]
        return JSONValue.object(config.members.merging(flags.map { ($0, .bool(false)) }) { own, _ in own }).with([
            "Hostname": machine.hostname, "Image": image, "Labels": labels, "Env": environment,
            "Entrypoint": Array(arguments.prefix(count)).unlessEmpty,
            "Cmd": Array(arguments.dropFirst(count)).unlessEmpty,
        ])
    }

    /// Whether its host name is among its aliases only because DNS has to answer it.
    private var addsHostname: Bool { saved["AddsHostname"] != nil }

    private var arguments: [String] { machine.spec.program?.arguments ?? [] }

    private var fullHostConfig: JSONValue {
        let (policy, retries): (String, Int?) =
            switch machine.spec.restart {
            case .never: ("no", nil)
            case .onFailure(let limit): ("on-failure", limit)
            case .always: (hostConfig["RestartPolicy"]?["Name"] == "unless-stopped" ? "unless-stopped" : "always", nil)
            }
        let log = hostConfig["LogConfig"]
        let defaults = JSONValue.fields([
            "NetworkMode": NetworkRoutes.bridge, "Privileged": false, "Runtime": "covey", "ReadonlyRootfs": false,
            "Binds": JSONValue.null,
            "PortBindings": JSONValue.object([:]),
        ])
        return JSONValue.object(defaults.members.merging(hostConfig.members) { $1 }).with([
            "Memory": memoryLimit.bytes, "AutoRemove": machine.spec.removeWhenStopped,
            "RestartPolicy": JSONValue.fields(["Name": policy, "MaximumRetryCount": retries ?? 0]),
            "LogConfig": JSONValue.fields([
                "Type": log?["Type"]?.text?.unlessEmpty ?? "json-file", "Config": log?["Config"]?.members ?? [:],
            ]),
        ])
    }

    private var stateDetails: JSONValue {
        let (status, never) = (machine.status, "0001-01-01T00:00:00Z")
        let details = JSONValue.fields([
            "Status": state, "Running": machine.isUp || state == "restarting", "Paused": machine.isPaused,
            "Restarting": state == "restarting", "Dead": false,
            "OOMKilled": status.conditions.contains { $0.type == .outOfMemory && $0.state == .yes },
            "Pid": Int(status.pid ?? 0), "ExitCode": machine.exitCode, "Error": status.lastError?.message ?? "",
            "StartedAt": status.startedAt?.description ?? never, "FinishedAt": status.endedAt?.description ?? never,
        ])
        guard let health else { return details }
        let log = status.conditions.filter { $0.type == .healthy && $0.state != .unknown }.map {
            JSONValue.fields([
                "Start": "\($0.since)", "End": "\($0.since)", "ExitCode": $0.state == .yes ? 0 : 1,
                "Output": $0.message,
            ])
        }
        return details.with(["Health": JSONValue.fields(["Status": health, "Log": log])])
    }

    private var mounts: [JSONValue] {
        let spec = machine.spec
        func volume(_ name: String, at path: String, readOnly: Bool) -> JSONValue {
            .fields([
                "Type": "volume", "Name": name, "Source": name, "Destination": path, "Driver": "local", "RW": !readOnly,
            ])
        }
        let volumes = spec.declaredVolumes.flatMap { mount in
            spec.views(of: mount).map { volume(mount.volume, at: $0.path, readOnly: $0.readOnly) }
        }
        return volumes
            + spec.shares.map { share in
                boundVolumes[share.path].map { volume($0, at: share.path, readOnly: share.readOnly) }
                    ?? .fields([
                        "Type": "bind", "Source": share.hostPath, "Destination": share.path, "RW": !share.readOnly,
                        "Propagation": "rprivate",
                    ])
            }
    }

    /// Where each port is published; nil for one that is only exposed.
    private var bindings: [String: [[String: String]]?] {
        guard machine.isUp else { return [:] }
        let published = Dictionary(grouping: machine.spec.ports) { "\($0.guestPort)/\($0.transport.rawValue)" }
        let keys = Set(published.keys).union((config["ExposedPorts"] ?? [:]).members.keys)
        return Dictionary(
            uniqueKeysWithValues: keys.map {
                ($0, published[$0]?.map { ["HostIp": "\($0.place)", "HostPort": "\($0.hostPort)"] })
            })
    }

    private func endpoints(_ networks: [Network]) -> [String: JSONValue] {
        machine.spec.networks.reduce(into: [:]) { endpoints, attachment in
            guard let network = networks.first(where: { $0.metadata.id == attachment.networkID }) else { return }
            let (four, six) = (attachment.address?.description ?? "", attachment.address6?.description ?? "")
            let options = saved["EndpointOptions"]
            endpoints[network.dockerName] = .fields([
                "NetworkID": network.metadata.id.docker, "EndpointID": id,
                "DriverOpts": options?[network.dockerName] ?? options?[network.metadata.id.docker] ?? JSONValue.null,
                "Aliases": attachment.aliases.filter { $0 != machine.spec.runtime?.hostname || !addsHostname }
                    .unlessEmpty,
                "DNSNames": [name] + attachment.aliases,
                "IPAddress": four, "IPPrefixLen": Int(network.spec.block.length), "Gateway": "\(network.spec.gateway)",
                "GlobalIPv6Address": six,
                "MacAddress": attachment.mac?.description ?? "",
                "IPAMConfig": ["IPv4Address": four, "IPv6Address": six].filter { !$0.value.isEmpty },
            ])
        }
    }

    private func status(at now: Timestamp) -> String {
        func age(_ time: Timestamp?) -> String {
            let seconds = now.seconds - (time ?? now).seconds
            let units: [(length: Int64, name: String)] = [
                (86400, "days"), (3600, "hours"), (60, "minutes"), (1, "seconds"),
            ]
            return units.first { seconds >= 2 * $0.length }.map { "\(seconds / $0.length) \($0.name)" } ?? "1 second"
        }
        let note = machine.isPaused ? "Paused" : health == "starting" ? "health: starting" : health
        return switch state {
        case "created": "Created"
        case "removing": "Removal In Progress"
        case "running", "paused": "Up \(age(machine.status.startedAt))" + (note.map { " (\($0))" } ?? "")
        case _:
            "\(state == "exited" ? "Exited" : "Restarting") (\(machine.exitCode)) \(age(machine.status.endedAt)) ago"
        }
    }
}
