import CoveyHTTP
import CoveyModel
import Testing

@testable import CoveyDocker

/// The request for a container of an image with an entrypoint, a port and a volume.
func translate(_ json: String) throws -> ContainerRequest {
    var image = ImageConfiguration(entrypoint: ["entry"], command: ["serve"])
    image.exposedPorts = ["80/tcp"]
    image.volumes = ["/data/"]
    return try ContainerRequest(
        Fields(json: Array(json.utf8)), image: image, named: "app:latest", id: "",
        settings: DockerSettings(socket: "/s", group: nil, memory: .gibibytes(1)))
}

@Suite struct OptionTests {
    @Test(
        "the command is put together as Docker does it",
        arguments: [
            (#"{"Cmd": null, "Entrypoint": null}"#, ["entry", "serve"]), (#"{"Cmd": "a"}"#, ["entry", "a"]),
            (#"{"Entrypoint": ["e"]}"#, ["e"]),
            (#"{"Entrypoint": [""], "Cmd": ["a"]}"#, ["a"]), (#"{"Entrypoint": []}"#, ["serve"]),
        ])
    func command(json: String, arguments: [String]) throws {
        #expect(try translate(json).vm.program?.arguments == arguments)
    }

    @Test(
        "what a VM cannot do is refused by name, with an alternative",
        arguments: [
            (#""PidMode": "host""#, "PidMode=host"), (#""NetworkMode": "host""#, "NetworkMode"),
            (#""Devices": [{"PathOnHost": "/dev/dri"}]"#, "/dev/dri"),
            (#""Devices": [{"PathOnHost": "/dev/fuse", "PathInContainer": "/dev/f"}]"#, "/dev/fuse"),
            (#""Binds": ["/sys:/sys:ro"]"#, "/sys"),
            (#""FutureOption": 1"#, "FutureOption"), (#""Binds": ["/a:/b:rshared"]"#, "rshared"),
            (#""LogConfig": {"Type": "syslog"}"#, "syslog"),
            (
                #""Mounts": [{"Type": "volume", "VolumeOptions": {"DriverConfig": {"Options": {"type": "nfs"}}}}]"#,
                "options"
            ),
        ])
    func refused(field: String, name: String) throws {
        let error = try #require(throws: CoveyError.self) { try translate(#"{"HostConfig": {\#(field)}}"#) }
        #expect(error.code == .unsupported && error.message.contains(name) && error.remedy != nil)
    }

    @Test("what a VM has anyway is accepted, and nothing of the host is mounted for it")
    func provided() throws {
        let request = try translate(
            """
            {"HostConfig": {"IpcMode": "host", "Devices": [{"PathOnHost": "/dev/net/tun", "PathInContainer": "/dev/net/tun"}],
             "Binds": ["/lib/modules:/lib/modules:ro", "/dev/fuse:/dev/fuse", "/sys/fs/cgroup:/sys/fs/cgroup"]}}
            """)
        #expect(request.vm.shares.isEmpty && request.joined.isEmpty && request.warnings.count == 3)
    }

    @Test("a volume is attached once for all its paths and subpaths, and one with o=bind is a bind mount")
    func volumes() throws {
        let request = try translate(
            """
            {"HostConfig": {"Binds": ["v:/www:ro", "v:/data"], "Mounts": [
              {"Type": "volume", "Source": "v", "Target": "/part", "VolumeOptions": {"Subpath": "a/b/"}},
              {"Type": "volume", "Source": "b", "Target": "/b", "VolumeOptions": {"Subpath": "c",
               "DriverConfig": {"Options": {"type": "none", "o": "bind,ro", "device": "/srv"}}}}]}}
            """)
        #expect(request.vm.volumes == [VolumeMount(volume: "v", path: "/part")])
        let views = request.vm.runtimeOptions.volumeViews.map { "\($0.subpath) \($0.path) \($0.readOnly)" }
        #expect(views == ["/a/b /part false", " /www true", " /data false"])
        #expect(request.vm.shares.map { "\($0.hostPath) \($0.subpath ?? "") \($0.readOnly)" } == ["/srv /c true"])
        #expect(request.boundVolumes == ["/b": "b"])
        #expect(throws: CoveyError.self) {
            try translate(
                #"{"HostConfig": {"Mounts": [{"Type": "volume", "Source": "v", "VolumeOptions": {"Subpath": "../a"}}]}}"#
            )
        }
    }

    @Test("a host name is an alias, except on the default network")
    func hostname() throws {
        for (network, aliases) in [("shop", ["broker"]), ("bridge", [])] {
            let request = try translate(#"{"Hostname": "broker", "HostConfig": {"NetworkMode": "\#(network)"}}"#)
            #expect(request.vm.networks?.map(\.aliases) == [aliases])
        }
    }

    @Test("the check predicts what happens to a service in a profile")
    func predictions() throws {
        func service(_ name: String, _ mounts: String..., isLate: Bool = false) -> ComposeService {
            let volumes = mounts.map {
                JSONValue.fields(["source": $0.halves(":").name, "read_only": $0.hasSuffix(":ro")])
            }
            var keys: [String: JSONValue] = ["volumes": .array(volumes)]
            if isLate { keys["profiles"] = .array(["tools"]) }
            return ComposeService(name: name, keys: keys)
        }
        let cases: [(ComposeService, String?)] = [
            (service("db", "rows", "/etc/localtime"), "one VM with shell,"),
            (service("app", "media", "/p/src", "/etc/localtime"), nil),
            (service("backup", "rows:ro", "media:ro", isLate: true), "copies"),
            (service("restore", "rows", "media", isLate: true), "cannot start"),
            (service("shell", "rows", isLate: true), "one VM with db"), (service("scan", "/p:ro"), "reads what app"),
        ]
        let groups = ComposeGroups(cases.map(\.0), volumes: [:])
        for (service, text) in cases {
            let predicted = groups.prediction(for: service)
            #expect(text.map { predicted?.contains($0) == true } ?? (predicted == nil), "\(predicted as Any)")
        }
    }

    @Test("unset values pass, and a hint without effect is a warning")
    func unset() throws {
        let request = try translate(
            #"{"HostConfig": {"PidMode": "", "Devices": [], "Dns": null, "MemorySwappiness": -1, "Memory": 0, "CpuShares": 2}}"#
        )
        #expect(request.warnings.map { $0.halves(" ").name } == ["CpuShares"])
        #expect(request.vm.memory == .gibibytes(1) && request.vm.volumes == [VolumeMount(volume: "", path: "/data")])
    }

    @Test("mounts, ports and CPUs are translated, and no variable's value is stored twice")
    func translated() throws {
        let vm = try translate(
            """
            {"Env": ["KEY=hunter2"], "Volumes": {"/data": {}}, "HostConfig": {"Binds": ["v:/data", "/s:/sock"], "NanoCpus": 1500000000,
             "PublishAllPorts": true, "PortBindings": {"53/udp": [{"HostIp": "127.0.0.1", "HostPort": "5353"}]}}}
            """
        ).vm
        #expect(vm.volumes.map(\.volume) == ["v"] && vm.shares.isEmpty && vm.runtime?.dockerSocket == "/sock")
        #expect(vm.ports.map(\.description) == ["127.0.0.1:5353:53/udp", "0.0.0.0:0:80"])
        #expect(vm.cpus == 2 && vm.cpuLimit?.millis == 1500)
        #expect(vm.environment == ["KEY": "hunter2"] && vm.annotations?["docker"]?.contains("hunter2") == false)
    }

    @Test("an oversized list is refused before it is decoded")
    func oversized() {
        let error = #expect(throws: CoveyError.self) {
            try translate(#"{"Env": ["# + String(repeating: "1,", count: 20_000))
        }
        #expect(error?.message.contains("16384 values") == true)
    }

    @Test("filters come in two forms, all labels must match, and an unknown filter is refused")
    func filters() throws {
        for json in [#"{"label": ["a", "b=1"]}"#, #"{"label": {"a": true, "b=1": true}}"#] {
            let filters = try Filters(json, known: ["label"])
            let cases = [["a": "", "b": "1"], ["a": "", "b": "2"], ["b": "1"]]
            #expect(
                cases.map { filters.allows(labels: $0, created: Timestamp(milliseconds: 0)) } == [true, false, false])
            #expect(throws: CoveyError.self) { try Filters(json, known: []) }
        }
        let names = try Filters(#"{"name": ["^/?web$", "db\\.[0-9]"]}"#, known: ["name"])
        #expect(try ["web", "web2", "a-db.1", "db-1"].map(names.allows(name:)) == [true, false, true, false])
    }
}
