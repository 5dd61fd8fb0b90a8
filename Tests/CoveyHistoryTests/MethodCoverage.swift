import CoveyHistories
import CoveyModel
import CoveyServer

/// Which mutating RPCs the generator calls, and why it leaves out the others.
enum MethodCoverage {
    private static let excluded: [(reason: String, methods: String)] = [
        (
            "they act inside a guest; the write step stands for them",
            """
            VirtualMachines/Exec VirtualMachines/Attach VirtualMachines/SignalExec Consoles/Open Shells/Open
            Streams/Unpack Streams/Dial VirtualMachines/WriteExec Files/Write Files/MakeDirectory
            Files/Move Files/Remove
            """
        ),
        (
            "they only read",
            """
            VirtualMachines/Logs Streams/Pack Registries/Export Registries/CheckLogin Snapshots/Export Tasks/Logs
            Tasks/Download System/RecentLog Registries/Push Files/Stat Files/List Files/Read Files/Watch
            Files/CreateWatcher Files/ReadWatcher Files/DeleteWatcher Volumes/Export Backups/Verify
            """
        ),
        (
            "they need a registry, mirror, catalog or exported file, and then store data as register and create do",
            "Images/Build Images/PullEntry Registries/Pull Snapshots/ImportSnapshot Volumes/ImportVolume"
        ),
        ("they change only a name, and refuse one that is taken", "VirtualMachines/Rename Images/Rename"),
        (
            "they change only records that hold and place no data",
            """
            Kernels/SetDefault Networks/Create Networks/Update Networks/Delete System/SetLogLevel
            Tenants/SetQuota Tenants/SetReach Images/Share Kernels/Share Auth/RotateCA Tokens/Create
            Tokens/Delete Roles/Create Roles/Delete Roles/Grant Roles/Revoke Cluster/CreateToken Cluster/DeleteToken
            """
        ),
        ("it changes no value; SecretTests and LongSecretTests run it", "Secrets/RotateKey"),
        (
            "they need etcd members and the CA, which simulated hosts lack; LongClusterTests runs them",
            "Cluster/Initialize Cluster/RotateCA"
        ),
    ]

    static var mutating: Set<String> {
        let methods = APIServices.rules.filter { $0.value.permissions.contains { $0.verb != .read } }.keys
        return Set(methods.map { String($0.dropFirst("covey.v1.".count)) })
    }

    /// Every history ends by purging its leaks.
    static var generated: Set<String> { Set(Verb.all.flatMap(\.methods) + ["Monitoring/PurgeLeak"]) }

    static var left: Set<String> {
        Set(excluded.flatMap { $0.methods.split(whereSeparator: \.isWhitespace).map(String.init) })
    }
}
