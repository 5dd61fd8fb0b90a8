// Every driver starts its processes through the supervisor.
@_exported public import CoveySupervisor
