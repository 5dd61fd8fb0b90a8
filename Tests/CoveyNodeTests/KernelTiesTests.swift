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
        return KernelTies(machine, hostPaths: spec.shares.map(\.hostPath))
    }

    private func layout(_ ties: KernelTies, joining present: ShareLayout? = nil) -> ShareLayout {
        let sources = ties.machine.spec.shares.map { ShareSource(path: $0.hostPath, identity: [], isFile: false) }
        return ShareLayout(ties.machine, run: 1, sources: sources, present: present?.servers)
    }

    @Test("a common mount ties two containers only if one writes to it")
    func ties() {
        let cases: [(String, String, KernelTies.Tie?)] = [
            ("1", "1:ro", .required("volume 1")), ("1:ro", "1:ro", nil), ("1", "2", nil), ("/a", "/a", .required("/a")),
            ("/a", "/a:ro", .preferred), ("/a", "/a/b", .preferred), ("/a", "/ab", nil),
            ("/dev/null", "/dev/null", nil),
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

    @Test("a VM has room for the whole group and one more, within the host's bounds")
    func room() {
        let first = container("1:ro")
        let others = [container("2"), container("3"), container("1", "2")]
        let group = first.group(among: others)
        #expect(group.map(\.id) == [others[2].id, others[0].id])
        let seat = KernelSeat(for: first, in: group, memory: .gibibytes(8), cpus: 2)
        #expect(seat.spareMemory == .gibibytes(3) && seat.spareCPUs == 1 && seat.writableVolumes.count == 1)
        #expect(KernelSeat(for: first, in: group, memory: .mebibytes(512), cpus: 1).spareMemory.bytes == 0)
        #expect(KernelSeat(for: first, in: [], memory: .gibibytes(8), cpus: 2).spareMemory.bytes == 0)
        #expect((6...2048).map { ByteCount.mebibytes($0) }.allSatisfy { $0.withGuestKernel.withoutGuestKernel == $0 })
    }

    @Test("a file is reached through one server, whichever of two nested directories was mounted first")
    func servers() {
        let inner = layout(container("/a/b"), joining: layout(container("/a")))
        #expect(inner.servers.isEmpty && inner.mounts.map { [$0.tag, $0.subpath] } == [["/a", "/b"]])
        let outer = layout(container("/a"), joining: layout(container("/a/b")))
        #expect(
            outer.servers.count == 1 && outer.mounts.last?.tag == "/a/b" && outer.mounts.last?.folder.path == "/m/a/b")
        #expect(layout(container("/a/b"), joining: layout(container("/a:ro"))).servers.count == 1)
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
