// swift-tools-version: 6.2
import PackageDescription

let strict: [SwiftSetting] = [
    .swiftLanguageMode(.v6),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .treatAllWarnings(as: .error),
    .unsafeFlags(["-no-emit-module-separately-wmo"], .when(configuration: .release)),
    .treatWarning("DeprecatedDeclaration", as: .warning),
]

// COVEY_COVERAGE instruments our own targets only.
let measuresCoverage = Context.environment["COVEY_COVERAGE"] != nil
let common = strict + (measuresCoverage ? [.unsafeFlags(["-profile-generate", "-profile-coverage-mapping"])] : [])
let writesProfile: [LinkerSetting] = measuresCoverage ? [.unsafeFlags(["-profile-generate"])] : []
let counters: [Target.Dependency] = measuresCoverage ? ["CCounters"] : []
let sendsCounters =
    measuresCoverage
    ? writesProfile + [.unsafeFlags(["-Xlinker", "--wrap=epoll_wait", "-Xlinker", "--wrap=reboot"])] : []

// What nothing reaches is left out, and what is the same is there once: a guest's agent is in every initramfs.
let staticExecutable: [LinkerSetting] = [
    .unsafeFlags(["-static-executable", "-Xlinker", "--gc-sections", "-Xlinker", "--icf=safe"])
]

// Less work for the loader. A static standard library would have every symbol exported, and each start would look them up.
// Unpacked, the relocations are 5 MB that every process reads and keeps; gold cannot pack them.
let startsQuickly: [LinkerSetting] = [
    .unsafeFlags([
        "-Xlinker", "--no-export-dynamic", "-use-ld=lld", "-Xlinker", "-z", "-Xlinker", "pack-relative-relocs",
    ])
]

let asyncHTTPClient = Target.Dependency.product(name: "AsyncHTTPClient", package: "async-http-client")
let asyncAlgorithms = Target.Dependency.product(name: "AsyncAlgorithms", package: "swift-async-algorithms")
let argumentParser = Target.Dependency.product(name: "ArgumentParser", package: "swift-argument-parser")
let configuration = Target.Dependency.product(name: "Configuration", package: "swift-configuration")
let grdb = Target.Dependency.product(name: "GRDB", package: "GRDB.swift")
let grpcCore = Target.Dependency.product(name: "GRPCCore", package: "grpc-swift-2")
let grpcInProcess = Target.Dependency.product(name: "GRPCInProcessTransport", package: "grpc-swift-2")
let grpcPosix = Target.Dependency.product(name: "GRPCNIOTransportHTTP2Posix", package: "grpc-swift-nio-transport")
let grpcProtobuf = Target.Dependency.product(name: "GRPCProtobuf", package: "grpc-swift-protobuf")
let logging = Target.Dependency.product(name: "Logging", package: "swift-log")
let nioHTTP1 = Target.Dependency.product(name: "NIOHTTP1", package: "swift-nio")
let nioEmbedded = Target.Dependency.product(name: "NIOEmbedded", package: "swift-nio")
let nioWebSocket = Target.Dependency.product(name: "NIOWebSocket", package: "swift-nio")
let nioSSL = Target.Dependency.product(name: "NIOSSL", package: "swift-nio-ssl")
let nioCertificateReloading = Target.Dependency.product(name: "NIOCertificateReloading", package: "swift-nio-extras")
let nioHPACK = Target.Dependency.product(name: "NIOHPACK", package: "swift-nio-http2")
let nioHTTP2 = Target.Dependency.product(name: "NIOHTTP2", package: "swift-nio-http2")
let nioCore = Target.Dependency.product(name: "NIOCore", package: "swift-nio")
let nioPosix = Target.Dependency.product(name: "NIOPosix", package: "swift-nio")
let protobuf = Target.Dependency.product(name: "SwiftProtobuf", package: "swift-protobuf")
let serviceLifecycle = Target.Dependency.product(name: "ServiceLifecycle", package: "swift-service-lifecycle")
let unixSignals = Target.Dependency.product(name: "UnixSignals", package: "swift-service-lifecycle")
let subprocess = Target.Dependency.product(name: "Subprocess", package: "swift-subprocess")
let crypto = Target.Dependency.product(name: "Crypto", package: "swift-crypto")
let x509 = Target.Dependency.product(name: "X509", package: "swift-certificates")
let asn1 = Target.Dependency.product(name: "SwiftASN1", package: "swift-asn1")
let jwtKit = Target.Dependency.product(name: "JWTKit", package: "jwt-kit")
let nioTLS = Target.Dependency.product(name: "NIOTLS", package: "swift-nio")
let coreMetrics = Target.Dependency.product(name: "CoreMetrics", package: "swift-metrics")
let tracing = Target.Dependency.product(name: "Tracing", package: "swift-distributed-tracing")
let hummingbird = Target.Dependency.product(name: "HummingbirdCore", package: "hummingbird")
let hummingbirdTLS = Target.Dependency.product(name: "HummingbirdTLS", package: "hummingbird")
let yams = Target.Dependency.product(name: "Yams", package: "Yams")

// The guest agent runs under emulation in the tests, so scripts/build does not turn optimisation off for these.
let guestModules = ["CoveyValues", "CoveySystem", "CoveyArchive", "CoveyGuestProtocol", "CoveyGuest"]
let optimised: [SwiftSetting] = [.unsafeFlags(["-Xfrontend", "-O"], .when(configuration: .release))]

func module(_ name: String, _ dependencies: [Target.Dependency], exclude: [String] = []) -> Target {
    .target(
        name: name, dependencies: dependencies, exclude: exclude,
        swiftSettings: common + (guestModules.contains(name) ? optimised : []))
}

func tests(
    _ name: String, _ dependencies: [Target.Dependency], exclude: [String] = [], resources: [Resource] = []
) -> Target {
    .testTarget(
        name: name, dependencies: dependencies, exclude: exclude, resources: resources, swiftSettings: strict,
        // Every change links the test bundle again, for which gold takes a minute.
        linkerSettings: [.unsafeFlags(["-use-ld=lld"]), .linkedLibrary("archive")] + writesProfile)
}

// Arrows point down only; scripts/check-direction refuses any other edge.
let base: [Target] = [
    .target(
        name: "CCovey",
        cSettings: [.define("_GNU_SOURCE"), .enableWarning("all"), .treatAllWarnings(as: .error)]
    ),
    .target(name: "CArchive", linkerSettings: [.linkedLibrary("z")]),
    .target(name: "CDescriptors"),
    // What every program needs, down to the smallest: sizes, times, addresses, ids, errors.
    module("CoveyValues", []),
    module("CoveyModel", ["CoveyValues"]),
    module("CoveySystem", ["CCovey", "CoveyValues"]),
    // Packs and unpacks trees, in the guest as on the host, without a library.
    module("CoveyArchive", ["CoveySystem", "CoveyModel", "CCovey"]),
]

let contracts: [Target] = [
    module("CoveyGuestProtocol", ["CoveyModel"]),
    module("CoveyGuardProtocol", ["CoveyValues"]),
    module("CoveyStore", ["CoveyModel"]),
    module("CoveyRepositories", ["CoveyModel", "CoveyStore", crypto]),
    module("CoveyScheduler", ["CoveyModel"]),
    module("CoveySupervisor", ["CoveyModel", "CoveySystem", "CCovey"]),
    module("CoveyVMM", ["CoveySupervisor", "CoveyModel", "CoveySystem", "CCovey"]),
    module("CoveyStorage", ["CoveyModel", "CoveySystem"]),
    module("CoveyNetwork", ["CoveyModel"]),
    module("CoveyPKI", ["CoveyModel", crypto, x509, asn1]),
    module("CoveyRPC", [grpcCore]),
    module("CoveyTelemetry", ["CoveyModel", "CoveySystem", coreMetrics, tracing]),
]

let adapters: [Target] = [
    module("CoveyOIDC", ["CoveyModel", jwtKit]),
    module("CoveyOTLP", ["CoveyTelemetry", "CoveyModel", asyncHTTPClient, nioCore, nioHTTP1, nioSSL, tracing]),
    module("CoveySQLiteStore", ["CoveyStore", "CoveyModel", "CoveySystem", grdb]),
    module(
        "CoveyEtcdStore",
        [
            "CoveyStore", "CoveySupervisor", "CoveyModel", "CoveySystem", grpcCore, grpcPosix, grpcProtobuf, protobuf,
            nioCore,
            nioHTTP2, nioHPACK, nioSSL, crypto, x509, asn1, "CoveyPKI", "CoveyRPC",
        ]),
    module("CoveyQEMU", ["CoveyVMM", "CoveyModel", "CoveySystem", "CCovey"]),
    module("CoveyFirecracker", ["CoveyVMM", "CoveyModel", "CoveySystem", "CCovey"]),
    module("CoveyCloudHypervisor", ["CoveyVMM", "CoveyModel", "CoveySystem", "CCovey"]),
    module(
        "CoveyArtifacts",
        ["CoveyStorage", "CoveyRootDisks", "CoveyModel", "CoveySystem", "CCovey", "CArchive", subprocess, crypto]),
    module(
        "CoveyRegistry",
        [
            "CoveyStorage", "CoveyModel", "CoveySystem", "CCovey", "CArchive", asyncHTTPClient, nioCore, nioHTTP1,
            nioSSL, crypto, "CoveyArchive",
        ]),
    // Without packages, so that its conformance suite can also be a static program.
    module("CoveyRootDisks", ["CoveyStorage", "CoveyModel", "CoveySystem", "CCovey"]),
    module("CoveyCatalogs", ["CoveyStorage", "CoveyRegistry", "CoveyModel", "CoveySystem", crypto]),
    module("CoveyHostNetwork", ["CoveyNetwork", "CoveyModel", "CoveySystem", "CCovey"]),
    module("CoveyGuestChannel", ["CoveyGuestProtocol", "CoveyModel", "CoveySystem"]),
    module("CoveyGuardClient", ["CoveyGuardProtocol", "CoveySupervisor", "CoveyModel", "CoveySystem"]),
    module("CoveyDNS", ["CoveyNetwork", "CoveyModel", "CoveySystem", "CCovey"]),
    module("CoveyProxy", ["CoveyNetwork", "CoveyPKI", "CoveySupervisor", nioCore, nioHTTP1, nioPosix, nioSSL, nioTLS]),
    module("CoveyRestic", ["CoveyStorage", "CoveyModel", "CoveySystem"]),
    module("CoveyShares", ["CoveyVMM", "CoveyModel", "CoveySystem", "CCovey"]),
]

let behaviour: [Target] = [
    module(
        "CoveyNode",
        [
            "CoveyRepositories", "CoveyVMM", "CoveyStorage", "CoveyNetwork", "CoveyGuestProtocol", "CoveyArchive",
            "CoveyPKI", "CoveyTelemetry", "CoveyModel", "CoveySystem", crypto, logging,
        ]),
    module("CoveyControl", ["CoveyScheduler", "CoveyRepositories", "CoveyTelemetry", "CoveyModel", logging]),
    module("CoveyDoctor", ["CoveyModel", "CoveySystem"]),
    module("CoveyGuard", ["CoveyGuardProtocol", "CoveyValues", "CoveySystem", "CCovey"]),
    module("CoveyGuest", ["CoveyGuestProtocol", "CoveyArchive", "CoveyModel", "CoveySystem", "CCovey"]),
]

let surfaces: [Target] = [
    module(
        "CoveyAPI", ["CoveyModel", "CDescriptors", grpcCore, grpcProtobuf, protobuf],
        exclude: ["Generated/covey.binpb", "Generated/documented.binpb"]),
    module("CoveyConfiguration", ["CoveyModel", "CoveySystem", configuration, yams]),
    // What a stack's file says and what becomes of it; no I/O.
    module("CoveyStacks", ["CoveyModel", yams]),
    module(
        "CoveyClient",
        [
            "CoveyAPI", "CoveyModel", "CoveyPKI", "CoveyRPC", "CoveySystem", grpcCore, grpcPosix, nioCore, nioSSL,
            asyncAlgorithms,
        ]),
    module(
        "CoveyHTTP",
        [
            "CoveyAPI", "CoveyModel", "CoveySystem", crypto, grpcCore, hummingbird, hummingbirdTLS, logging, nioCore,
            nioEmbedded, nioHTTP1, nioPosix, nioSSL, nioWebSocket,
        ]),
    module(
        "CoveyServer",
        [
            "CoveyHTTP", "CoveyAPI", "CoveyRepositories", "CoveyScheduler", "CoveyNetwork", "CoveyModel", "CoveySystem",
            grpcCore,
            grpcPosix, grpcProtobuf,
            nioCore, nioPosix, nioHTTP2, nioHPACK, logging, crypto, "CoveyStorage", nioSSL, nioCertificateReloading,
            "CoveyPKI", nioTLS, x509, protobuf, "CoveyTelemetry", nioWebSocket,
            "CoveyArchive", "CDescriptors", "CoveyGuestProtocol", "CoveyRPC",
        ]),
]

let frontEnds: [Target] = [
    .target(name: "CConsole", exclude: ["console"]),
    .target(name: "CSandboxPrograms", exclude: ["interpreter", "templates"]),
    module("CoveyBuild", ["CoveyArchive", "CoveyClient", "CoveyHTTP", "CoveyModel", "CoveySystem"]),
    module(
        "CoveyDocker",
        [
            "CoveyBuild", "CoveyClient", "CoveyAPI", "CoveyArchive", "CoveyHTTP", "CoveyModel", "CoveySystem", crypto,
            logging, nioCore, protobuf,
        ]),
    module(
        "CoveyE2B",
        [
            "CoveyClient", "CoveyAPI", "CoveyHTTP", "CoveyModel", "CoveySystem", "CArchive", "CSandboxPrograms",
            "CoveyBuild", crypto,
            nioCore,
        ]),
    module("CoveyMCP", ["CoveyClient", "CoveyHTTP", "CoveyModel", "CoveySystem"]),
    module(
        "CoveyCLI",
        [
            "CoveyClient", "CoveyAPI", "CoveyArchive", "CoveyConfiguration", "CoveyModel", "CoveyStacks", "CoveySystem",
            "CoveyBuild", "CoveyDocker", "CoveyHTTP", "CoveyMCP", "CoveyPKI", argumentParser, crypto, subprocess,
        ]),
]

let assembly: [Target] = [
    module(
        "CoveyCluster",
        [
            "CoveyEtcdStore", "CoveyGuardClient", "CoveyHostNetwork", "CoveyModel", "CoveyNode", "CoveyPKI",
            "CoveyRepositories", "CoveySQLiteStore", "CoveyServer", "CoveySystem", "CoveyTelemetry", logging,
        ]),
    module(
        "CoveyGateway",
        [
            "CoveyGuestProtocol", "CoveyModel", "CoveyNetwork", "CoveyNode", "CoveyRegistry", "CoveyRepositories",
            "CoveyServer", "CoveyStorage", "CoveySystem", logging,
        ]),
    module(
        "CoveyDaemon",
        [
            "CoveyCluster", "CoveyGateway", "CoveyServer", "CoveyNode", "CoveyRepositories", "CoveySQLiteStore",
            "CoveyEtcdStore", "CoveyVMM", "CoveyQEMU",
            "CoveyCloudHypervisor", "CoveyStorage", "CoveyArtifacts", "CoveyRootDisks", "CoveyRegistry",
            "CoveyCatalogs",
            "CoveyGuestChannel",
            "CoveyGuestProtocol", "CoveyGuardClient", "CoveyDoctor", "CoveyHostNetwork", "CoveyDNS", "CoveyNetwork",
            "CoveyShares", "CoveyRestic", "CoveyControl", "CoveyPKI", "CoveyOIDC", "CoveyOTLP", "CoveyTelemetry",
            "CoveyAPI", "CoveyFirecracker", "CoveyHTTP", "CoveyProxy",
            "CoveyModel", "CoveySystem", "CCovey", crypto, logging, serviceLifecycle, unixSignals,
        ]),
]

// COVEY_COMMIT names the commit of a source archive, which has no git history.
let commit =
    Context.environment["COVEY_COMMIT"]
    ?? Context.gitInformation.map { $0.currentCommit + ($0.hasUncommittedChanges ? "-dirty" : "") } ?? ""

let executables: [Target] = [
    .target(name: "CBuild", cSettings: [.define("COVEY_COMMIT", to: "\"\(commit)\"")]),
    .executableTarget(
        name: "covey",
        dependencies: [
            "CoveyCluster", "CBuild", "CConsole", "CoveyCLI", "CoveyClient", "CoveyConfiguration", "CoveyDaemon",
            "CoveyDoctor", "CoveyModel", "CoveyProxy",
            "CoveyDocker", "CoveyE2B", "CoveyNode", "CoveyRegistry", "CoveySystem",
            argumentParser, logging,
        ],
        swiftSettings: common, linkerSettings: startsQuickly + writesProfile),
    .executableTarget(
        name: "covey-guard", dependencies: ["CoveyGuard"] + counters, swiftSettings: common,
        linkerSettings: staticExecutable + sendsCounters),
    .executableTarget(
        name: "covey-guest", dependencies: ["CoveyGuest"] + counters, swiftSettings: common,
        linkerSettings: staticExecutable + sendsCounters),
    // The conformance suite of root disks as a program, for machines whose kernel has what the host's lacks.
    .executableTarget(
        name: "covey-disk-check",
        dependencies: ["CoveyDiskConformance", "CoveyRootDisks", "CoveyModel", "CoveySystem"],
        swiftSettings: common, linkerSettings: staticExecutable),
    // The conformance suite of drivers as a program, for a nested VM that has KVM.
    .executableTarget(
        name: "covey-driver-check",
        dependencies: [
            "CoveyFirecracker", "CoveyGuardClient", "CoveyTesting", "CoveyVMM", "CoveyModel", "CoveySystem",
        ],
        swiftSettings: common, linkerSettings: writesProfile),
]

let testing: [Target] = [
    module(
        "CoveyTesting",
        [
            "CoveyRepositories", "CoveyStore", "CoveyVMM", "CoveyStorage", "CoveyNetwork", "CoveyGuestProtocol",
            "CoveyModel", "CoveySystem",
        ]),
    // Apart from CoveyTesting, which stands on the store: a static program holds this one.
    module("CoveyDiskConformance", ["CoveyStorage", "CoveyModel", "CoveySystem"]),
    module("CoveyHistories", ["CoveyTesting", "CoveyModel", "CoveySystem"]),
]

let suites: [Target] = [
    tests(
        "CoveyHistoryTests",
        [
            "CoveyCluster", "CoveyGateway", "CoveyHistories", "CoveyArtifacts", "CoveyCLI", "CoveyControl",
            "CoveyDaemon", "CoveyGuardProtocol",
            "CoveyModel", "CoveyNode", "CoveyPKI", "CoveyRegistry", "CoveyRootDisks", "CoveyServer", "CoveyStorage",
            "CoveyRepositories", "CoveySystem", "CoveyTesting", "CoveyVMM", "CCovey", logging, subprocess,
        ]),
    tests("CoveyModelTests", ["CoveyModel", "CoveyTesting"]),
    tests("CoveySystemTests", ["CoveySystem", "CoveyModel"]),
    tests("CoveyStacksTests", ["CoveyStacks", "CoveyModel"]),
    tests("CoveyResticTests", ["CoveyRestic", "CoveyStorage", "CoveyModel", "CoveySystem", "CoveyTesting"]),
    tests("CoveySharesTests", ["CoveyShares", "CoveyVMM", "CoveyModel", "CoveySystem"]),
    tests("CoveyArchiveTests", ["CoveyArchive", "CoveySystem", "CoveyModel", "CoveyTesting", subprocess]),
    tests("CoveyStoreTests", ["CoveyRepositories", "CoveyStore", "CoveyTesting", "CoveyModel"]),
    tests(
        "CoveySQLiteStoreTests",
        ["CoveyRepositories", "CoveySQLiteStore", "CoveyStore", "CoveyTesting", "CoveyModel", grdb, subprocess]),
    tests(
        "CoveyEtcdStoreTests",
        [
            "CoveyCluster", "CoveyRepositories", "CoveyDaemon", "CoveyEtcdStore", "CoveyStore", "CoveyTesting",
            "CoveyModel", "CoveySystem", "CoveyVMM",
            asn1, crypto, logging, subprocess, x509,
        ]),
    tests(
        "CoveyGuestTests",
        ["CoveyGuest", "CoveyGuestChannel", "CoveyGuestProtocol", "CoveyModel", "CoveySystem", "CoveyTesting"]),
    tests(
        "CoveyGuardTests",
        [
            "CoveyGuard", "CoveyGuardClient", "CoveyGuardProtocol", "CoveyVMM", "CoveyModel", "CoveySystem",
            "CoveyTesting",
        ]),
    tests(
        "CoveyHostNetworkTests",
        ["CoveyHostNetwork", "CoveyNetwork", "CoveyModel", "CoveySystem", "CoveyTesting", "CCovey"]),
    tests(
        "CoveyCloudHypervisorTests",
        [
            "CoveyCloudHypervisor", "CoveyGuestChannel", "CoveyGuestProtocol", "CoveyVMM", "CoveyModel", "CoveySystem",
            "CoveyTesting",
        ], exclude: ["api.txt"]),
    tests("CoveyQEMUTests", ["CoveyQEMU", "CoveyVMM", "CoveyModel", "CoveySystem", "CoveyTesting", "CCovey"]),
    tests(
        "CoveyArtifactsTests",
        [
            "CoveyArtifacts", "CoveyRootDisks", "CoveyDiskConformance", "CoveyStorage", "CoveyModel", "CoveySystem",
            "CoveyTesting", "CArchive",
        ], exclude: ["Corpus"]),
    tests(
        "CoveyRegistryTests",
        [
            "CoveyRegistry", "CoveyArtifacts", "CoveyStorage", "CoveyModel", "CoveySystem", "CoveyTesting", subprocess,
            crypto,
        ], exclude: ["Corpus"]),
    tests(
        "CoveyCatalogsTests",
        ["CoveyCatalogs", "CoveyStorage", "CoveyModel", "CoveySystem", "CoveyTesting", crypto], exclude: ["Corpus"]),
    tests(
        "CoveyFirecrackerTests",
        ["CoveyFirecracker", "CoveyVMM", "CoveyTesting", "CoveyModel", "CoveySystem"],
        exclude: ["api.txt"]),
    tests(
        "CoveyControlTests",
        [
            "CoveyControl", "CoveyScheduler", "CoveyRepositories", "CoveyModel", "CoveyTesting", "CoveyNode",
            "CoveyGuardProtocol", logging,
        ]),
    tests("CoveyDockerTests", ["CoveyDocker", "CoveyBuild", "CoveyHTTP", "CoveyModel"]),
    tests("CoveyE2BTests", ["CoveyE2B", "CoveyHTTP", "CoveyModel", "CoveySystem"]),
    tests("CoveyProxyTests", ["CoveyProxy", "CoveyTesting", nioEmbedded]),
    tests("CoveyOIDCTests", ["CoveyOIDC", "CoveyModel", jwtKit]),
    tests("CoveyDoctorTests", ["CoveyDoctor", "CoveyModel", "CoveySystem"]),
    tests("CoveyDaemonTests", ["CoveyDaemon", "CoveyOTLP", "CoveyTelemetry", "CoveyModel", logging]),
    tests("CoveyDNSTests", ["CoveyDNS", "CoveyNetwork", "CoveyModel", "CoveySystem", "CoveyTesting"]),
    tests(
        "CoveyNodeTests",
        [
            "CoveyNode", "CoveyRepositories", "CoveyVMM", "CoveyStorage", "CoveyNetwork", "CoveyGuestProtocol",
            "CoveyModel",
            "CoveyControl", "CoveySystem", "CoveyTesting", logging,
        ]),
    tests(
        "CoveyServerTests",
        [
            "CoveyHTTP", "CoveyServer", "CoveyClient", "CoveyAPI", "CoveyRepositories", "CoveyNetwork", "CoveyModel",
            "CoveySystem",
            "CoveyTesting", "CoveyPKI", grpcCore, grpcInProcess, grpcPosix, grpcProtobuf, protobuf, logging,
            "CoveyRPC", "CoveyNode", "CoveyControl", "CoveyStorage", subprocess,
        ]),
    tests(
        "CoveyCLITests",
        [
            "CoveyBuild", "CoveyCLI", "CoveyClient", "CoveyAPI", "CoveyServer", "CoveyStore", "CoveyConfiguration",
            "CoveyModel",
            "CoveySystem", argumentParser, logging, yams,
        ]),
    // Real machines, root and the three programs: what a user does, end to end.
    tests(
        "CoveyMachineTests",
        ["CoveyHistories", "CoveyTesting", "CoveyModel", "CoveySystem", "CoveyVMM", "CoveyGuardProtocol", subprocess]
            // The report reads the test bundle. Otherwise this would compile the tests again after every change.
            + (measuresCoverage ? ["covey"] : []),
        exclude: [
            "Backups", "Docker", "Firecracker", "Sandboxes", "Internet", "Images", "Manual/follow.py", "Packages",
            "Services",
        ]),
]

// What `Benchmarks/run` measures without a command line. No product needs it.
let benchmarks: [Target] = [
    .executableTarget(
        name: "covey-bench",
        dependencies: [
            "CoveyClient", "CoveyNetwork", "CoveyNode", "CoveySQLiteStore", "CoveyEtcdStore",
            "CoveyRepositories", "CoveyControl", "CoveyScheduler", "CoveyHostNetwork",
            "CoveyTesting", "CoveyAPI", "CoveyModel", "CoveySystem", grpcCore, grpcPosix, logging, protobuf,
            grpcProtobuf, asyncHTTPClient, nioCore, nioHTTP1, nioSSL,
        ], path: "Benchmarks/covey-bench", swiftSettings: common)
]

// Programs that tests run. They are no dependencies: a test that depends on a static program is linked statically too.
let programsOfTests = [
    "CoveyArtifactsTests": ["covey-disk-check"],
    "CoveyGuardTests": ["covey-guard"],
    "CoveyMachineTests": ["covey", "covey-guard", "covey-guest", "covey-disk-check", "covey-driver-check"],
]

let layers: KeyValuePairs = [
    "Base": base, "Contracts": contracts, "Adapters": adapters, "Behaviour": behaviour, "Surfaces": surfaces,
    "FrontEnds": frontEnds, "Assembly": assembly, "Executables": executables, "Testing": testing,
]
for (layer, members) in layers { for target in members { target.path = "Sources/\(layer)/\(target.name)" } }
var targets = layers.flatMap(\.value) + suites + benchmarks
if measuresCoverage {
    targets.append(.target(name: "CCounters", path: "Tests/CCounters", cSettings: [.define("_GNU_SOURCE")]))
}

// COVEY_ONLY=A,B builds the named targets and what they stand on: most of the code builds in seconds
// without the heavy packages.
if let only = Context.environment["COVEY_ONLY"] {
    var wanted = Set(only.split(separator: ",").map(String.init))
    var before = 0
    while wanted.count > before {
        before = wanted.count
        for target in targets where wanted.contains(target.name) {
            wanted.formUnion(programsOfTests[target.name] ?? [])
            for case .byNameItem(let name, _) in target.dependencies { wanted.insert(name) }
        }
    }
    targets.removeAll { !wanted.contains($0.name) }
}

// SwiftPM deletes the checkouts of packages that are no longer declared, so the shared build directory keeps them all.
let usesPackages =
    Context.environment["COVEY_KEEP_PACKAGES"] != nil
    || targets.contains { target in
        target.dependencies.contains { if case .productItem = $0 { true } else { false } }
    }
let programs = ["covey", "covey-guard", "covey-guest"].filter { name in targets.contains { $0.name == name } }

let package = Package(
    name: "covey",
    products: programs.map { .executable(name: $0, targets: [$0]) },
    dependencies: !usesPackages
        ? []
        : [
            .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
            .package(url: "https://github.com/apple/swift-asn1", from: "1.3.0"),
            .package(url: "https://github.com/apple/swift-async-algorithms", from: "1.1.4"),
            .package(url: "https://github.com/apple/swift-certificates", from: "1.21.1"),
            .package(url: "https://github.com/apple/swift-configuration", from: "1.4.0", traits: []),
            .package(url: "https://github.com/apple/swift-crypto", from: "4.5.2"),
            .package(url: "https://github.com/apple/swift-distributed-tracing", from: "1.7.3"),
            .package(url: "https://github.com/apple/swift-log", from: "1.16.2"),
            .package(url: "https://github.com/apple/swift-metrics", from: "2.13.0"),
            .package(url: "https://github.com/apple/swift-nio", from: "2.101.2"),
            .package(url: "https://github.com/apple/swift-nio-extras", from: "1.35.2"),
            .package(url: "https://github.com/apple/swift-nio-http2", from: "1.46.0"),
            .package(url: "https://github.com/apple/swift-protobuf", from: "1.39.0", traits: []),
            .package(url: "https://github.com/swift-server/async-http-client", from: "1.37.0"),
            .package(url: "https://github.com/apple/swift-nio-ssl", from: "2.30.0"),
            .package(url: "https://github.com/groue/GRDB.swift", from: "7.10.0"),
            .package(url: "https://github.com/grpc/grpc-swift-2", from: "2.4.3"),
            .package(url: "https://github.com/grpc/grpc-swift-nio-transport", from: "2.9.2"),
            .package(url: "https://github.com/grpc/grpc-swift-protobuf", from: "2.4.1"),
            .package(url: "https://github.com/hummingbird-project/hummingbird", from: "2.28.1", traits: []),
            .package(url: "https://github.com/jpsim/Yams", from: "6.2.2"),
            .package(url: "https://github.com/swift-server/swift-service-lifecycle", from: "2.13.0"),
            .package(url: "https://github.com/swiftlang/swift-subprocess", from: "1.0.2", traits: []),
            .package(url: "https://github.com/vapor/jwt-kit", from: "5.7.1"),
        ],
    targets: targets
)
