import CoveyHistories
import CoveyModel
import Glibc
import Testing

extension HistoryTests {
    @Test("containers with --rm and their anonymous volumes leave nothing in the trash, unlike a named volume")
    func removedContainers() async throws {
        let count = getenv("COVEY_SOAK") == nil ? 4 : 10000
        try await Scenario.with(networks: true) { scenario in
            let fleet = try scenario.simulated
            try await fleet.docker("POST", "/volumes/create", #"{"Name": "named"}"#, on: "a")
            for number in 0..<count {
                let mounts = ["", #""/anonymous""#, #""named:/data""#, ""][number % 4]
                let container = """
                    {"Image": "img", "Cmd": ["exit", "0"], "HostConfig": {"AutoRemove": true, "Binds": [\(mounts)]}}
                    """
                try await fleet.docker("POST", "/containers/create?name=job", container, on: "a")
                try await fleet.docker("POST", "/containers/job/start", on: "a")
                try await scenario.until("container \(number) is gone") { $0.machines.isEmpty }
                // A released address stays reserved for a minute.
                if number % 50 == 3 { try await fleet.pass(.seconds(10)) }
            }
            try await scenario.until("its anonymous volume is gone") { $0.volumes.map(\.metadata.name) == ["named"] }
            #expect(try await scenario.trash().isEmpty)
            try await fleet.docker("DELETE", "/volumes/named", on: "a")
            #expect(try await scenario.trash().map(\.resource) == ["volume named"])
        }
    }

    @Test("a prune leaves the volumes that a stack file or a backup schedule needs")
    func prunedVolumes() async throws {
        let file = """
            stack: shop
            volumes:
              declared: { size: 16M }
            machines:
              web: { image: img, memory: 128M, disk: 32M }
            """
        try await Scenario.with(networks: true) { scenario in
            let fleet = try scenario.simulated
            for name in ["declared", "saved", "unused"] {
                let volume = #"{"Name": "\#(name)", "DriverOpts": {"size": "16M"}}"#
                try await fleet.docker("POST", "/volumes/create", volume, on: "a")
            }
            try await scenario.apply(file)
            try await scenario.covey("vm create --name db \(Scenario.size) --volume saved:/data img")
            try await scenario.covey("backup schedule db --every 1h --keep 1")
            try await scenario.covey("vm rm -f db")
            try await scenario.covey("volume create copy --size 16M --label covey.anonymous=")
            #expect(try await !fleet.docker("GET", "/volumes", on: "a").contains("copy"))

            try await fleet.docker("POST", "/volumes/prune?filters=%7B%22all%22:%5B%22true%22%5D%7D", on: "a")
            #expect(try await scenario.records.volumes.map(\.metadata.name).sorted() == ["copy", "declared", "saved"])
            for name in ["declared", "saved"] { try await fleet.docker("DELETE", "/volumes/\(name)", on: "a") }
        }
    }
}
