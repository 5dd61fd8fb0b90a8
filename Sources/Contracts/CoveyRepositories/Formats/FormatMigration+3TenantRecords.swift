internal import CoveyModel

extension FormatMigration {
    /// The first release had no records of tenants. Each tenant with resources gets one, as old as its oldest resource.
    static let tenantRecords = FormatMigration(
        to: 3,
        records: { records in
            let recorded = Set(records.keys(matching: "tenant/*"))
            var created: [String: String] = [:]
            for kind in ["vm", "image", "kernel", "volume", "network", "snapshot", "pool"] {
                for key in records.keys(matching: "\(kind)/*/*/spec") {
                    let tenant = "tenant/\(key.split(separator: "/")[1])"
                    guard !recorded.contains(tenant), let time = records[key]?["data"]?["createdAt"]?.text else {
                        continue
                    }
                    created[tenant] = min(time, created[tenant] ?? time)
                }
            }
            for (tenant, time) in created {
                records[tenant] = [
                    "v": .integer(1), "kind": "tenant", "data": ["createdAt": .string(time), "quota": [:]],
                ]
            }
        })
}
