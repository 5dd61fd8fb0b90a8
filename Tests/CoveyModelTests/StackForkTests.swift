import CoveyModel
import Testing

@Suite struct StackForkTests {
    private func member(_ options: StackForkOptions, _ change: (inout MachineSpec) -> Void) -> ForkedMember {
        var spec = MachineSpec(image: "img")
        change(&spec)
        let metadata = Metadata<VirtualMachine>(
            id: MachineID(high: 1, low: 1), name: "shop-web-1", tenant: "default",
            labels: [ComposeLabel.project: "shop", ComposeLabel.configurationHash: "1"],
            createdAt: Timestamp(milliseconds: 0))
        let machine = VirtualMachine(metadata: metadata, spec: spec, status: MachineStatus())
        return ForkedMember(of: machine, StackNames(of: "shop", services: [], as: "pr"), options, proxied: [])
    }

    @Test("a container's copy has no way to the host, and shares a kernel only within the copy")
    func hostAccess() {
        let copy = member(StackForkOptions(name: "pr")) { spec in
            spec.runtime = RuntimeOptions()
            spec.runtime?.dockerSocket = "/var/run/docker.sock"
            spec.runtime?.reachesHost = true
            spec.runtime?.kernelSharing = KernelSharing()
            spec.shares = [SharedFolder(hostPath: "/etc/localtime", path: "/etc/localtime")]
        }
        #expect(copy.name == "pr-web-1")
        #expect(copy.labels == [ComposeLabel.project: "pr", ComposeLabel.configurationHash: "1"])
        #expect(StackBoundary().crossing(by: copy.spec) == nil && copy.spec.shares.allSatisfy(\.readOnly))
        #expect(!copy.spec.mayShareKernel(with: copy.original.spec) && copy.spec.mayShareKernel(with: copy.spec))
    }

    @Test(
        "a copy writes to no directory that overlaps one of its original",
        arguments: [
            ([:], nil), (["/srv/shop": "/srv/pr"], "/srv/pr/uploads"), (["/srv/shop/uploads": "/srv/shop"], nil),
            (["/srv/shop/uploads": "/srv/shop/uploads/pr"], nil), (["/srv/sh": "/srv/pr"], nil),
            (["/srv": "/a", "/srv/shop/uploads": "/srv/shop/uploads-pr"], "/srv/shop/uploads-pr"),
        ] as [([String: String], String?)])
    func directories(given: [String: String], accepted: String?) {
        var options = StackForkOptions(name: "pr")
        options.directories = given
        var boundary = StackBoundary()
        boundary.directories = ["/srv/shop/uploads"]
        let copy = member(options) { $0.shares = [SharedFolder(hostPath: "/srv/shop/uploads", path: "/uploads")] }
        #expect((boundary.crossing(by: copy.spec) == nil ? copy.spec.shares[0].hostPath : nil) == accepted)
    }

    @Test("a former block has only the offsets that fit into it")
    func formerAddresses() throws {
        var network = NetworkSpec(block: try #require(AddressBlock("10.83.16.0/20")))
        network.formerBlocks = ["10.90.0.0/24", "10.83.0.0/20", "fd00:1::/64"].compactMap { AddressBlock($0) }
        func former(_ text: String) throws -> [String] {
            network.formerAddresses(of: try #require(IPAddress(text))).map { "\($0.address)/\($0.length)" }
        }
        #expect(try former("10.83.16.9") == ["10.90.0.9/24", "10.83.0.9/20"])
        #expect(try former("10.83.16.255") == ["10.83.0.255/20"])
        #expect(try former("fd00:2::9") == ["fd00:1::9/64"])
    }

    @Test("whatever else is wanted of a sleeping VM ends its sleep")
    func sleep() {
        var asleep = MachineSpec(image: "img")
        asleep.idleMilliseconds = 1000
        asleep.sleep()
        var suspended = asleep
        suspended.wanted = .stopped
        suspended.wake(at: Timestamp(milliseconds: 0))
        #expect(asleep.isAsleep && !suspended.isAsleep && suspended.endsSuspended)
        asleep.shares = [SharedFolder(hostPath: "/srv", path: "/srv")]
        #expect(throws: CoveyError.self) { try asleep.checkIdle() }
    }
}
