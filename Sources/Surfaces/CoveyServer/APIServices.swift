internal import GRPCCore

/// A gRPC service that needs only the ``ServiceContext``.
protocol APIService: RegistrableRPCService {
    static var declaration: ServiceDeclaration { get }
    init(context: ServiceContext)
}

/// Who may call a method, and its HTTP routes. A method that is not declared is refused.
struct RPC {
    let name: String
    let rule: MethodRule
    let routes: [Route]

    init(_ name: String, _ rule: MethodRule, _ routes: Route...) {
        (self.name, self.rule, self.routes) = (name, rule, routes)
    }
}

/// The methods of a service.
struct ServiceDeclaration: Sendable {
    /// By the method's full name.
    private(set) var rules: [String: MethodRule] = [:]
    private(set) var routes: [Route] = []
    /// Its messages that HTTP prints as their model types.
    let models: [ModelForm]

    init(_ service: String, _ methods: [RPC], models: [ModelForm] = []) {
        self.models = models
        for method in methods {
            rules["\(service)/\(method.name)"] = method.rule
            for var route in method.routes {
                route.rpc = "\(service.dropFirst("covey.v1.".count))/\(method.name)"
                routes.append(route)
            }
        }
    }
}

/// The services of the public API.
package enum APIServices {
    static let all: [any APIService.Type] = [
        VirtualMachineService.self, AuthService.self, BackupService.self, CatalogService.self, ClusterService.self,
        ConsoleService.self, EventService.self, FileService.self, ImageService.self, KernelService.self,
        MonitoringService.self,
        NetworkService.self,
        NodeService.self, OperationService.self, PoolService.self, RegistryService.self, RoleService.self,
        SecretService.self, ServicesService.self, ShellService.self, SnapshotService.self, StreamService.self,
        StackService.self,
        SystemService.self,
        TaskService.self,
        TenantService.self, TokenService.self, TrashService.self, VolumeService.self,
    ]

    /// Each method's rule, by its full name.
    package static let rules = declarations.reduce(into: [String: MethodRule]()) { $0.merge($1.rules) { $1 } }
    static let models = declarations.flatMap(\.models)
    static let routes = declarations.flatMap(\.routes)

    private static let declarations =
        all.map { $0.declaration } + [
            AuditService.declaration, HealthService.declaration, ReflectionService.declaration,
        ]
}
