import Testing

@Suite("QEMU under nested KVM", .tags(.machine))
struct LongKVMTests {
    @Test("VMs boot cold and from a template, are copied and suspended, idle, and use the most devices")
    func life() async throws { try await NestedKVM.expectSuccess(of: "qemu.sh") }
}
