import CoveyModel
import CoveyVMM
import Testing

@testable import CoveyNode

@Suite("Which containers share a kernel")
struct KernelTiesTests {
    private let ids = IdentifierSource(time: { Timestamp(milliseconds: 1) })

    /// A mount is a volume's number or a host path, optionally with `:ro`.
    private func container(_ mounts: String..., tenant: String = "default", owner: UInt32? = 0) -> KernelTies {
        var spec = MachineSpec(image: "app")
        spec.memory = .gibibytes(1)
        spec.runtime = RuntimeOptions()
        if let owner {
            spec.runtime?.kernelSharing = KernelSharing()
            spec.runtime?.kernelSharing?.owner = owner
        }
        for mount in mounts {
            let source = String(mount.prefix { $0 != ":" })
            if let number = UInt64(source) {
                var volume = VolumeMount(volume: source, path: "/v\(source)", readOnly: source != mount)
                volume.volumeID = VolumeID(high: 1, low: number)
                spec.volumes.append(volume)
            } else {
                var share = SharedFolder(tag: source, hostPath: source, path: "/m\(source)", readOnly: source != mount)
                share.bind = true
                spec.shares.append(share)
            }
        }
        let machine = VirtualMachine(
            metadata: Metadata(id: ids.next(), name: "c", tenant: tenant, createdAt: Timestamp(milliseconds: 1)),
            spec: spec, status: MachineStatus())
        let sources = spec.shares.map {
            ShareSource(path: $0.hostPath, identity: [], isFile: $0.hostPath.contains("."))
        }
        return KernelTies(machine, sources: sources)
    }

    private func layout(_ ties: KernelTies, joining present: ShareLayout? = nil) -> ShareLayout {
        let sources = ties.machine.spec.shares.map { ShareSource(path: $0.hostPath, identity: [], isFile: false) }
        return ShareLayout(ties.machine, run: 1, sources: sources, present: present?.servers)
    }

    @Test("a container with a named volume or a bind mount can be joined, and so starts confined")
    func joinableMounts() {
        #expect(container("1").machine.spec.hasJoinableMounts)
        #expect(container("/src").machine.spec.hasJoinableMounts)
        #expect(!container().machine.spec.hasJoinableMounts)
        #expect(!container("/etc/localtime", "/dev/null").machine.spec.hasJoinableMounts)
        #expect(!container("1", "/src", owner: nil).machine.spec.hasJoinableMounts)
        var anonymous = container("1").machine.spec
        anonymous.volumes[0].anonymous = true
        #expect(!anonymous.hasJoinableMounts)
    }

    @Test("a common mount ties two containers only if one writes to a volume, or both to a path")
    func ties() {
        let cases: [(String, String, KernelTies.Tie?)] = [
            ("1", "1:ro", .required("volume 1")), ("1:ro", "1:ro", nil), ("1", "2", nil), ("/a", "/a", .required("/a")),
            ("/a", "/a:ro", nil), ("/a", "/a/b", .preferred), ("/a", "/ab", nil),
            ("/dev/null", "/dev/null", nil), ("/etc/localtime", "/etc/localtime", nil),
        ]
        for (one, other, tie) in cases {
            #expect(container(one).tie(to: container(other)) == tie)
            #expect(container(other).tie(to: container(one)) == tie)
        }
    }

    @Test("other tenants, other users and older containers never share, but are seen as writers")
    func strangers() {
        for other in [container("/a", tenant: "team"), container("/a", owner: 1), container("/a", owner: nil)] {
            #expect(container("/a").tie(to: other) == nil)
            #expect(container("/a").commonWrites(with: other) == "/a")
        }
    }

    @Test("two long-running writers of a directory need one kernel, unless either is a job or opts out")
    func secondWriters() {
        func changed(_ change: (inout VirtualMachine) -> Void) -> KernelTies {
            var machine = container("/a/b", owner: nil).machine
            change(&machine)
            return KernelTies(machine, sources: [nil])
        }
        let first = container("/a")
        #expect(first.contested(with: changed { _ in }) == "/a/b")
        #expect(KernelNeighbours(first, among: [changed { _ in }]).rivals.count == 1)
        let exempt = [
            changed { $0.spec.removeWhenStopped = true }, changed { $0.spec.shares[0].noLock = true },
            changed { $0.metadata.labels["covey.nolock"] = "true" }, changed { $0.spec.shares[0].readOnly = true },
        ]
        for other in exempt { #expect(first.contested(with: other) == nil && other.contested(with: first) == nil) }
        #expect(SharedFolder("/a:/b:nolock").map { [$0.noLock, !$0.readOnly, $0.path == "/b"] } == [true, true, true])
    }

    @Test("a reader follows a writer of its directory, but never merges two groups")
    func readers() {
        let writers = [container("/p/a"), container("/p/b"), container("/p/b/c")]
        let reader = container("/p:ro")
        let seen = KernelNeighbours(reader, among: writers)
        #expect(seen.group.isEmpty && seen.leaders.count == 3 && seen.expected.map(\.id) == writers.suffix(2).map(\.id))
        let first = KernelNeighbours(writers[0], among: writers.dropFirst() + [reader])
        #expect(first.group.isEmpty && first.followers.map(\.id) == [reader.id])
        let tied = container("/p:ro", "1")
        #expect(KernelNeighbours(tied, among: writers + [container("1")]).leaders.isEmpty)
        #expect(KernelNeighbours(writers[0], among: [tied, container("1")]).followers.isEmpty)

        #expect(container("/p/a.sql:ro").follows(container("/p/a.sql")))
        #expect(!container("/p/a.sql:ro").follows(container("/p")))
        #expect(container("1:ro").follows(container("1:ro")) && !container("1:ro", "2").follows(container("1:ro")))
        #expect(container("1:ro", "2:ro").volumesRead(from: container("1")).count == 1)
        #expect(container("1:ro", "2").volumesRead(from: container("1", "2")).isEmpty)
    }

    @Test("a VM has room for its whole group and for newcomers, within the host's bounds")
    func room() {
        let first = container("1:ro")
        let others = [container("2"), container("3"), container("1", "2")]
        let group = first.group(among: others)
        #expect(group.map(\.id) == [others[2].id, others[0].id])
        var settings = NodeSettings()
        settings.cpus = 4
        let seat = KernelSeat(for: first, expecting: group, settings)
        #expect(seat.room == .gibibytes(6) && seat.spareCPUs == 1)
        #expect(KernelSeat(for: first, expecting: [], settings).room == .gibibytes(4))
        #expect(KernelSeat(for: container(), expecting: [], settings).room == .gibibytes(2))
        #expect(KernelSeat(for: container("1", owner: nil), expecting: [], settings).room.bytes == 0)
        settings.memory = .gibibytes(2)
        #expect(KernelSeat(for: first, expecting: group, settings).room == .gibibytes(3))
        #expect((6...2048).map { ByteCount.mebibytes($0) }.allSatisfy { $0.withGuestKernel.withoutGuestKernel == $0 })
    }

    @Test("a file is reached through one server, whichever of two nested directories was mounted first")
    func servers() {
        let inner = layout(container("/a/b"), joining: layout(container("/a")))
        #expect(inner.servers.isEmpty && inner.mounts.map { [$0.tag, $0.subpath] } == [["/a", "/b"]])
        let outer = layout(container("/a"), joining: layout(container("/a/b")))
        #expect(
            outer.servers.count == 1 && outer.mounts.last?.tag == "/a/b" && outer.mounts.last?.folder.path == "/m/a/b")
        let reader = container("/a/b:ro")
        let before = layout(reader)
        for (written, subpath, path) in [("/a", "/b", "/m/a/b"), ("/a/b/c", "", "/m/a/b/c")] {
            let servers = layout(container(written), joining: before).servers
            let mounts = servers.flatMap {
                before.remounts(through: $0, among: before.servers, reader.machine.spec).mounts
            }
            #expect(mounts.map { [$0.subpath, $0.folder.path] } == [[subpath, path]] && mounts[0].folder.readOnly)
        }
    }

    @Test("a member neither moves nor gives up its memory, and the error names the others")
    func refusals() throws {
        var machine = container("1").machine
        try machine.checkOwnKernel(for: "a fork")
        machine.status.conditions = [
            Condition(
                type: .sharedKernel, state: .yes, reason: "k", message: "with web",
                since: Timestamp(milliseconds: 1))
        ]
        let fork = #expect(throws: CoveyError.self) { try machine.checkOwnKernel(for: "a fork") }
        let move = #expect(throws: CoveyError.self) { try machine.checkMovable() }
        #expect([fork, move].allSatisfy { $0?.message.contains("with web") == true && $0?.remedy != nil })
    }
}
