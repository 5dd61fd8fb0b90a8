internal import CoveyAPI

/// A request that names what it acts on. The audit log gets nothing else of its arguments.
protocol NamedMessage {
    var name: String { get }
}

/// A request whose name is that of a tenant.
protocol TenantChange: NamedMessage {}

extension Covey_V1_AttachVolumeRequest: NamedMessage {}
extension Covey_V1_BuildImageRequest: NamedMessage {}
extension Covey_V1_ChangeTaskRequest: NamedMessage {}
extension Covey_V1_CloneVirtualMachineRequest: NamedMessage {}
extension Covey_V1_CreateNetworkRequest: NamedMessage {}
extension Covey_V1_CreatePoolRequest: NamedMessage {}
extension Covey_V1_CreateRoleRequest: NamedMessage {}
extension Covey_V1_CreateSnapshotRequest: NamedMessage {}
extension Covey_V1_CreateTenantRequest: TenantChange {}
extension Covey_V1_CreateTokenRequest: NamedMessage {}
extension Covey_V1_CreateVirtualMachineRequest: NamedMessage {}
extension Covey_V1_CreateVolumeRequest: NamedMessage {}
extension Covey_V1_DeleteImageRequest: NamedMessage {}
extension Covey_V1_DeleteKernelRequest: NamedMessage {}
extension Covey_V1_DeleteNetworkRequest: NamedMessage {}
extension Covey_V1_DeletePoolRequest: NamedMessage {}
extension Covey_V1_DeleteRoleRequest: NamedMessage {}
extension Covey_V1_DeleteSnapshotRequest: NamedMessage {}
extension Covey_V1_DeleteTaskRequest: NamedMessage {}
extension Covey_V1_DeleteTenantRequest: TenantChange {}
extension Covey_V1_DeleteTokenRequest: NamedMessage {}
extension Covey_V1_DeleteVirtualMachineRequest: NamedMessage {}
extension Covey_V1_DeleteVolumeRequest: NamedMessage {}
extension Covey_V1_DetachVolumeRequest: NamedMessage {}
extension Covey_V1_DownloadTaskFileRequest: NamedMessage {}
extension Covey_V1_DrainNodeRequest: NamedMessage {}
extension Covey_V1_ExportImageRequest: NamedMessage {}
extension Covey_V1_ExportSnapshotRequest: NamedMessage {}
extension Covey_V1_ForkVirtualMachineRequest: NamedMessage {}
extension Covey_V1_KillVirtualMachineRequest: NamedMessage {}
extension Covey_V1_LogsRequest: NamedMessage {}
extension Covey_V1_MigrateVirtualMachineRequest: NamedMessage {}
extension Covey_V1_PackRequest: NamedMessage {}
extension Covey_V1_PauseVirtualMachineRequest: NamedMessage {}
extension Covey_V1_PromoteImageRequest: NamedMessage {}
extension Covey_V1_PullImageEntryRequest: NamedMessage {}
extension Covey_V1_RemoveNodeRequest: NamedMessage {}
extension Covey_V1_RenameVirtualMachineRequest: NamedMessage {}
extension Covey_V1_ReplicateSnapshotRequest: NamedMessage {}
extension Covey_V1_ResizePoolRequest: NamedMessage {}
extension Covey_V1_ResizeVolumeRequest: NamedMessage {}
extension Covey_V1_RestartVirtualMachineRequest: NamedMessage {}
extension Covey_V1_RestoreSnapshotRequest: NamedMessage {}
extension Covey_V1_ResumeVirtualMachineRequest: NamedMessage {}
extension Covey_V1_SetDefaultKernelRequest: NamedMessage {}
extension Covey_V1_SetQuotaRequest: TenantChange {}
extension Covey_V1_SetReachRequest: TenantChange {}
extension Covey_V1_ShareRequest: NamedMessage {}
extension Covey_V1_SignalExecRequest: NamedMessage {}
extension Covey_V1_SnapshotVolumeRequest: NamedMessage {}
extension Covey_V1_StartVirtualMachineRequest: NamedMessage {}
extension Covey_V1_StopVirtualMachineRequest: NamedMessage {}
extension Covey_V1_SuspendVirtualMachineRequest: NamedMessage {}
extension Covey_V1_TagImageRequest: NamedMessage {}
extension Covey_V1_TakeFromPoolRequest: NamedMessage {}
extension Covey_V1_TaskLogsRequest: NamedMessage {}
extension Covey_V1_UpdateNetworkRequest: NamedMessage {}
extension Covey_V1_UpdateNodeRequest: NamedMessage {}
extension Covey_V1_UpdateVirtualMachineRequest: NamedMessage {}

extension Covey_V1_AttachRequest: NamedMessage { var name: String { start.name } }
extension Covey_V1_CancelOperationRequest: NamedMessage { var name: String { id } }
extension Covey_V1_CheckLoginRequest: NamedMessage { var name: String { registry } }
extension Covey_V1_ConsoleRequest: NamedMessage { var name: String { start.name } }
extension Covey_V1_DeleteJoinTokenRequest: NamedMessage { var name: String { id } }
extension Covey_V1_DialRequest: NamedMessage { var name: String { start.name } }
extension Covey_V1_ExecRequest: NamedMessage { var name: String { start.name } }
extension Covey_V1_ImportKernelRequest: NamedMessage { var name: String { header.name } }
extension Covey_V1_ImportSnapshotRequest: NamedMessage { var name: String { header.name } }
extension Covey_V1_OpenShellRequest: NamedMessage { var name: String { start.name } }
extension Covey_V1_PurgeLeakRequest: NamedMessage { var name: String { id } }
extension Covey_V1_RecoverLeakRequest: NamedMessage { var name: String { id } }
extension Covey_V1_RegisterImageRequest: NamedMessage { var name: String { header.name } }
extension Covey_V1_RoleGrantRequest: NamedMessage { var name: String { "\(role) \(subject)" } }
extension Covey_V1_ScheduleSnapshotsRequest: NamedMessage { var name: String { machine } }
extension Covey_V1_SubmitTaskRequest: NamedMessage { var name: String { vm.name } }
extension Covey_V1_UnpackRequest: NamedMessage { var name: String { start.name } }
