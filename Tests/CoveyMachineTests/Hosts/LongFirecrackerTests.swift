import Testing

@Suite("A real Firecracker under nested KVM", .tags(.machine))
struct LongFirecrackerTests {
    @Test("an OCI image with a network and a volume goes through the whole lifecycle")
    func lifecycle() async throws {
        try await NestedKVM.expectSuccess(of: "lifecycle.sh") { host in
            let archive = "\(host.folder)/nginx.tar"
            let nginx = "\(Programs.checkout)/.build/nginx/usr/sbin/nginx"
            try await SoftwareScope.build(["\(NestedKVM.scripts)/nginx-image.sh", nginx, archive])
            try await host.succeed("image", "import", archive, "nginx")
        }
    }
}

/// A suite of its own, so that the two nested VMs run at the same time.
@Suite("A real Firecracker as a driver", .tags(.machine))
struct LongFirecrackerConformanceTests {
    @Test("it passes the driver conformance suite")
    func conforms() async throws { try await NestedKVM.expectSuccess(of: "conformance.sh") }
}
