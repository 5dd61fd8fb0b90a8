internal import CoveyAPI
internal import CoveyModel
internal import SwiftProtobuf

/// A message type that is printed as its model type, as `-o json` does.
struct ModelForm: Sendable {
    /// By the message's name.
    static let all = Dictionary(list.map { ($0.name, $0) }) { first, _ in first }

    private static let list: [ModelForm] = [
        ModelForm(Covey_V1_APIToken.self, APIToken.init),
        ModelForm(Covey_V1_AuditEntry.self, AuditEntry.init),
        ModelForm(Covey_V1_CallerIdentity.self, CallerIdentity.init),
        ModelForm(Covey_V1_CatalogEntry.self, CatalogEntry.init),
        ModelForm(Covey_V1_ClusterStatus.self, ClusterStatus.init),
        ModelForm(Covey_V1_DiskUsage.self, DiskUsage.init),
        ModelForm(Covey_V1_DrainStep.self, DrainStep.init),
        ModelForm(Covey_V1_Error.self, CoveyError.init),
        ModelForm(Covey_V1_Event.self, Event.init),
        ModelForm(Covey_V1_Exec.self, ExecRecord.init),
        ModelForm(Covey_V1_FieldChange.self, FieldChange.init),
        ModelForm(Covey_V1_Image.self, Image.init),
        ModelForm(Covey_V1_JoinToken.self, JoinToken.init),
        ModelForm(Covey_V1_Kernel.self, Kernel.init),
        ModelForm(Covey_V1_Leak.self, Leak.init),
        ModelForm(Covey_V1_ListeningPort.self, ListeningPort.init),
        ModelForm(Covey_V1_LogSetting.self, LogSetting.init),
        ModelForm(Covey_V1_MachineUse.self, MachineUse.init),
        ModelForm(Covey_V1_Network.self, Network.init),
        ModelForm(Covey_V1_Node.self, Node.init),
        ModelForm(Covey_V1_NodeVerdict.self, NodeVerdict.init),
        ModelForm(Covey_V1_Operation.self, Operation.init),
        ModelForm(Covey_V1_Pool.self, Pool.init),
        ModelForm(Covey_V1_PrunedItem.self, PrunedItem.init),
        ModelForm(Covey_V1_Role.self, Role.init),
        ModelForm(Covey_V1_RoleGrant.self, RoleGrant.init),
        ModelForm(Covey_V1_Snapshot.self, Snapshot.init),
        ModelForm(Covey_V1_Task.self, BatchTask.init),
        ModelForm(Covey_V1_TenantAccount.self, TenantAccount.init),
        ModelForm(Covey_V1_UsageSample.self, UsageSample.init),
        ModelForm(Covey_V1_VersionResponse.self, DaemonVersion.init),
        ModelForm(Covey_V1_VirtualMachine.self, VirtualMachine.init),
        ModelForm(Covey_V1_Volume.self, Volume.init),
    ]

    let name: String
    let model: any (Decodable & Sendable).Type
    let print: @Sendable ([UInt8]) throws -> PrintedValue

    private init<Wire: Message, Model: Codable & Sendable>(
        _ wire: Wire.Type, _ convert: @escaping @Sendable (Wire) throws -> Model
    ) {
        (name, model) = (String(Wire.protoMessageName.trimmingPrefix("covey.v1.")), Model.self)
        print = { try PrintedValue(encoding: try convert(try Wire(serializedBytes: $0))) }
    }
}
