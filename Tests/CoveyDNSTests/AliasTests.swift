import CoveyDNS
import CoveyModel
import CoveyNetwork
import Testing

@Suite struct AliasTests {
    @Test("an alias is seen from its network alone, also by a VM that asks through another")
    func scope() throws {
        var fixture = Fixture()
        let (front, back, other) = try (fixture.network(1), fixture.network(2), fixture.network(3))
        for (name, network, address) in [
            ("Db_1", back, "10.9.2.2"), ("db.2", back, "10.9.2.3"), ("foreign", other, "10.9.3.2"),
        ] {
            try fixture.machine(name, network, address)
            fixture.state.interfaces[fixture.state.interfaces.count - 1].aliases = ["db", "Gateway"]
        }
        let web = Asker.interface(try fixture.machine("web", front, "10.9.1.2"), front)
        let app = Asker.interface(try fixture.machine("app", front, "10.9.1.3", number: 9), front)
        try fixture.machine("app", back, "10.9.2.4", number: 9, index: 1)
        var table = fixture.table
        for name in ["db", "db.vm", "gateway.vm"] {
            #expect(try table.addresses(name, app) == ["10.9.2.2", "10.9.2.3"])
        }
        #expect(try table.addresses("db_1.vm", app) == ["10.9.2.2"])
        #expect(try table.addresses("db.2.vm", app) == ["10.9.2.3"])
        for asker in [web, .host] { #expect(try table.addresses("db.vm", asker) == nil) }
        table.replace([fixture.state.interfaces[0]], with: [])
        #expect(try table.addresses("db", app) == ["10.9.2.3"])
    }
}
