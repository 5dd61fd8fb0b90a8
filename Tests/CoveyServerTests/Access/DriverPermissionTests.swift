import CoveyAPI
import CoveyModel
import Testing

@testable import CoveyServer

@Suite("The permission for a driver") struct DriverPermissionTests {
    @Test(
        "what the setting chooses needs none, and what the caller names does",
        arguments: [DriverChoice.auto, .firecracker])
    func setting(choice: DriverChoice) throws {
        let validation = MachineValidation(
            defaults: MachineDefaults(driver: choice), limits: MachineLimits(cpus: 2, memory: .gibibytes(1)))
        var request = MachineRequest(image: "busybox")
        var spec = try validation.spec(request)
        spec.selectDriver(hostObstacle: nil)
        #expect(spec.driver == .firecracker && spec.hostPermissions.isEmpty)
        #expect(try MachineSpec(Covey_V1_MachineSpec(spec)) == spec)
        request.driver = choice
        #expect(try validation.spec(request).hostPermissions.map(\.permission) == [Permission(.hostDriver, .use)])
        #expect(validation.offers(.firecracker) && !validation.offers(.cloudHypervisor))
    }
}
