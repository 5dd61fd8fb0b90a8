// swift-tools-version: 6.2
import PackageDescription

// Warnings are not errors here, because a newer compiler has new ones. `./test` fails on those that the build records.
let strict: [SwiftSetting] = [
    .swiftLanguageMode(.v6),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .unsafeFlags(["-no-emit-module-separately-wmo"], .when(configuration: .release)),
]
let testable: [SwiftSetting] = [.unsafeFlags(["-enable-testing"])]
// The frontend takes the last of its options, so these two override the build's level.
let optimised: [SwiftSetting] = [.unsafeFlags(["-Xfrontend", "-O"], .when(configuration: .release))]
let unoptimised: [SwiftSetting] = [.unsafeFlags(["-Xfrontend", "-Onone"])]

// COVEY_COVERAGE instruments our own targets only.
let measuresCoverage = Context.environment["COVEY_COVERAGE"] != nil
let common = strict + (measuresCoverage ? [.unsafeFlags(["-profile-generate", "-profile-coverage-mapping"])] : [])
let counters: [Target.Dependency] = measuresCoverage ? ["CCounters"] : []
let sendsCounters = measuresCoverage ? ["-Xlinker", "--wrap=epoll_wait", "-Xlinker", "--wrap=reboot"] : []

// lld comes with Swift. Debian 13 has no gold, and GNU ld cannot fold identical functions.
func linking(_ flags: [String] = []) -> [LinkerSetting] {
    [.unsafeFlags(["-use-ld=lld"] + flags + (measuresCoverage ? ["-profile-generate"] : []))]
}

// Without unused and duplicate functions, because the guest agent is in every initramfs.
let staticExecutable = ["-static-executable", "-Xlinker", "--gc-sections", "-Xlinker", "--icf=safe"]

// Less work for the loader, which would otherwise look up every symbol, and read and keep 5 MB of relocations.
let startsQuickly = ["-Xlinker", "--no-export-dynamic", "-Xlinker", "-z", "-Xlinker", "pack-relative-relocs"]

// Objects are compiled for the shared runtime, which the tests need. So they do not name the parts of the static one.
let runtimeParts = "CoreFoundation _FoundationICU _FoundationCShims _FoundationCollections swiftSynchronization"
let staticRuntime = ["-static-stdlib"] + runtimeParts.split(separator: " ").map { "-l\($0)" }
let shipped = startsQuickly + (Context.environment["COVEY_STATIC_RUNTIME"] == nil ? [] : staticRuntime)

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

// The guest agent may run under emulation, so every script's build optimises these for speed.
let guestModules = ["CoveyValues", "CoveySystem", "CoveyArchive", "CoveyGuestProtocol", "CoveyGuest"]

func module(_ name: String, _ dependencies: [Target.Dependency], exclude: [String] = []) -> Target {
    .target(
        name: name, dependencies: dependencies, exclude: exclude,
        swiftSettings: common + testable + (guestModules.contains(name) ? optimised : []))
}

func program(
    _ name: String, _ dependencies: [Target.Dependency], link: [String] = [], settings: [SwiftSetting] = []
) -> Target {
    .executableTarget(
        name: name, dependencies: dependencies, swiftSettings: common + settings, linkerSettings: linking(link))
}

func tests(_ name: String, _ dependencies: [Target.Dependency], exclude: [String] = []) -> Target {
    .testTarget(
        name: name, dependencies: dependencies, exclude: exclude, swiftSettings: strict + unoptimised,
        linkerSettings: linking() + [.linkedLibrary("archive")])
}

// Arrows point down only; scripts/check-direction refuses any other edge.
let base: [Target] = [
    .target(name: "CCovey", cSettings: [.define("_GNU_SOURCE"), .enableWarning("all")]),
    .target(name: "CArchive", linkerSettings: [.linkedLibrary("z")]),
    .target(name: "CDescriptors"),
    // What every program needs, down to the smallest: sizes, times, addresses, ids, errors.
    module("CoveyValues", []),
    module("CoveyModel", ["CoveyValues"]),
    module("CoveySystem", ["CCovey", "CoveyValues"]),
    module("CoveyText", ["CoveySystem", "CoveyValues", "CCovey", yams]),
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
    module("CoveyRPC", ["CoveySystem", grpcCore]),
    module("CoveyTelemetry", ["CoveyModel", "CoveySystem", coreMetrics, tracing]),
]

let adapters: [Target] = [
    module("CoveyOIDC", ["CoveyModel", jwtKit]),
    module("CoveyOTLP", ["CoveyTelemetry", "CoveyModel", asyncHTTPClient, nioCore, nioHTTP1, nioSSL, tracing]),
    module("CoveyWebhook", ["CoveyModel", asyncHTTPClient, nioCore, nioHTTP1]),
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
    module(
        "CoveyProxy",
        [
            "CoveyNetwork", "CoveyPKI", "CoveyStorage", "CoveySupervisor", nioCore, nioHPACK, nioHTTP1, nioHTTP2,
            nioPosix, nioSSL,
            nioTLS,
        ]),
    module("CoveyRestic", ["CoveyRepositories", "CoveyStorage", "CoveyModel", "CoveySystem"]),
    module("CoveyShares", ["CoveyArchive", "CoveyStorage", "CoveyVMM", "CoveyModel", "CoveySystem", "CCovey"]),
]

let behaviour: [Target] = [
    module(
        "CoveyNode",
        [
            "CoveyRepositories", "CoveyVMM", "CoveyStorage", "CoveyNetwork", "CoveyGuestProtocol", "CoveyArchive",
            "CoveyPKI", "CoveyTelemetry", "CoveyModel", "CoveySystem", crypto, logging,
        ]),
    module(
        "CoveyControl", ["CoveyScheduler", "CoveyRepositories", "CoveyTelemetry", "CoveyModel", "CoveySystem", logging]),
    module("CoveyDoctor", ["CoveyModel", "CoveySystem"]),
    module("CoveyGuard", ["CoveyGuardProtocol", "CoveyValues", "CoveySystem", "CCovey"]),
    module("CoveyGuest", ["CoveyGuestProtocol", "CoveyArchive", "CoveyModel", "CoveySystem", "CCovey"]),
]

let surfaces: [Target] = [
    module(
        "CoveyAPI", ["CoveyModel", "CDescriptors", grpcCore, grpcProtobuf, protobuf],
        exclude: ["Generated/covey.binpb", "Generated/documented.binpb"]),
    module("CoveyConfiguration", ["CoveyModel", "CoveySystem", "CoveyText", configuration, yams]),
    // What a stack's file says and what becomes of it; no I/O.
    module("CoveyStacks", ["CoveyModel", "CoveyText", yams]),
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
            "CoveyBuild", "CoveyDocker", "CoveyHTTP", "CoveyMCP", "CoveyPKI", "CoveyText", argumentParser, crypto,
            subprocess,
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
            "CoveyCatalogs", "CoveyGuestChannel",
            "CoveyGuestProtocol", "CoveyGuardClient", "CoveyDoctor", "CoveyHostNetwork", "CoveyDNS", "CoveyNetwork",
            "CoveyShares", "CoveyRestic", "CoveyControl", "CoveyPKI", "CoveyOIDC", "CoveyOTLP", "CoveyTelemetry",
            "CoveyAPI", "CoveyFirecracker", "CoveyHTTP", "CoveyProxy", "CoveyWebhook", "CoveyText",
            "CoveyModel", "CoveySystem", "CCovey", crypto, logging, serviceLifecycle, unixSignals,
        ]),
]

// COVEY_COMMIT names the commit of a source archive, which has no git history.
let commit =
    Context.environment["COVEY_COMMIT"]
    ?? Context.gitInformation.map { $0.currentCommit + ($0.hasUncommittedChanges ? "-dirty" : "") } ?? ""

let executables: [Target] = [
    .target(name: "CBuild", cSettings: [.define("COVEY_COMMIT", to: "\"\(commit)\"")]),
    program("covey", ["CoveyCLI"], link: shipped),
    program(
        "covey-daemon",
        [
            "CoveyCluster", "CBuild", "CConsole", "CoveyCLI", "CoveyClient", "CoveyConfiguration", "CoveyDaemon",
            "CoveyDoctor", "CoveyModel", "CoveyProxy", "CoveyDocker", "CoveyE2B", "CoveyNode", "CoveyRegistry",
            "CoveyShares", "CoveySystem", "CoveyVMM", logging,
        ], link: shipped),
    program("covey-guard", ["CoveyGuard"] + counters, link: staticExecutable + sendsCounters),
    program("covey-guest", ["CoveyGuest"] + counters, link: staticExecutable + sendsCounters),
    // The conformance suite of root disks as a program, for machines whose kernel has what the host's lacks.
    program(
        "covey-disk-check", ["CoveyDiskConformance", "CoveyRootDisks", "CoveyModel", "CoveySystem"],
        link: staticExecutable, settings: unoptimised),
    // The conformance suite of drivers as a program, for a nested VM that has KVM.
    program(
        "covey-driver-check",
        ["CoveyFirecracker", "CoveyGuardClient", "CoveyTesting", "CoveyVMM", "CoveyModel", "CoveySystem"],
        settings: unoptimised),
]

let testing: [Target] = [
    module(
        "CoveyTesting",
        [
            "CoveyRepositories", "CoveyStore", "CoveyVMM", "CoveyStorage", "CoveyNetwork", "CoveyGuestProtocol",
            "CoveyArchive", "CoveyModel", "CoveySystem",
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
            "CoveyDaemon", "CoveyDocker", "CoveyGuardProtocol",
            "CoveyModel", "CoveyNode", "CoveyPKI", "CoveyRegistry", "CoveyRootDisks", "CoveyServer", "CoveyStorage",
            "CoveyRepositories", "CoveyStacks", "CoveySystem", "CoveyTesting", "CoveyVMM", "CCovey", logging,
            subprocess,
        ]),
    tests("CoveyModelTests", ["CoveyModel", "CoveyTesting"]),
    tests("CoveySystemTests", ["CoveySystem", "CoveyModel", "CCovey"]),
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
            crypto, "CoveyWebhook",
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
    tests("CoveyDockerTests", ["CoveyDocker", "CoveyArchive", "CoveyBuild", "CoveyHTTP", "CoveyModel"]),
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
            "CoveyModel", "CoveySystem", "CoveyText", argumentParser, logging, yams,
        ]),
    // Real machines, root and the three programs: what a user does, end to end.
    tests(
        "CoveyMachineTests",
        ["CoveyHistories", "CoveyTesting", "CoveyModel", "CoveySystem", "CoveyVMM", "CoveyGuardProtocol", subprocess]
            // The report reads the test bundle. Otherwise this would compile the tests again after every change.
            + (measuresCoverage ? ["covey", "covey-daemon"] : []),
        exclude: [
            "Backups", "Docker", "Firecracker", "Sandboxes", "Internet", "Images", "Manual/follow.py", "Packages",
            "Power", "Services", "Stacks/faults.py", "Stacks/forks.py", "Stacks/undo.py",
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
        ], path: "Benchmarks/covey-bench", swiftSettings: common, linkerSettings: linking())
]

let shippedPrograms = ["covey", "covey-daemon", "covey-guard", "covey-guest"]
// Programs that tests run. They are no dependencies: a test that depends on a static program is linked statically too.
let programsOfTests = [
    "CoveyArtifactsTests": ["covey-disk-check"],
    "CoveyGuardTests": ["covey-guard"],
    "CoveyMachineTests": shippedPrograms + ["covey-disk-check", "covey-driver-check"],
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

// scripts/check-toolchain builds these instead, to try the shipped programs' flags.
if Context.environment["COVEY_PROBE"] != nil {
    let library = Target.target(name: "CProbe", linkerSettings: [.linkedLibrary("sqlite3"), .linkedLibrary("z")])
    targets = [library, program("probe", ["CProbe"], link: shipped), program("agent", [], link: staticExecutable)]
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
let programs = shippedPrograms.filter { name in targets.contains { $0.name == name } }

// The tested version of every package on GitHub, including those that only other packages use.
let pins: KeyValuePairs<String, Version> = [
    "apple/swift-algorithms": "1.2.1", "apple/swift-argument-parser": "1.8.2", "apple/swift-asn1": "1.7.4",
    "apple/swift-async-algorithms": "1.1.4", "apple/swift-atomics": "1.3.0", "apple/swift-certificates": "1.21.1",
    "apple/swift-collections": "1.6.0", "apple/swift-configuration": "1.4.0", "apple/swift-crypto": "4.5.2",
    "apple/swift-distributed-tracing": "1.7.3", "apple/swift-http-structured-headers": "1.7.0",
    "apple/swift-http-types": "1.8.0", "apple/swift-log": "1.16.2", "apple/swift-metrics": "2.13.0",
    "apple/swift-nio": "2.101.2", "apple/swift-nio-extras": "1.35.2", "apple/swift-nio-http2": "1.46.0",
    "apple/swift-nio-ssl": "2.37.6", "apple/swift-nio-transport-services": "1.28.0", "apple/swift-numerics": "1.1.1",
    "apple/swift-protobuf": "1.39.0", "apple/swift-service-context": "1.5.1", "apple/swift-system": "1.8.1",
    "groue/GRDB.swift": "7.10.0", "grpc/grpc-swift-2": "2.4.3", "grpc/grpc-swift-nio-transport": "2.9.2",
    "grpc/grpc-swift-protobuf": "2.4.1", "hummingbird-project/hummingbird": "2.28.1", "jpsim/Yams": "6.2.2",
    "swift-server/async-http-client": "1.37.0", "swift-server/swift-service-lifecycle": "2.13.0",
    "swiftlang/swift-subprocess": "1.0.2", "vapor/jwt-kit": "5.7.1",
]
let withoutTraits = ["hummingbird", "swift-configuration", "swift-protobuf", "swift-subprocess"]
let packages: [Package.Dependency] = pins.map { name, version in
    let isBare = withoutTraits.contains { name.hasSuffix("/\($0)") }
    return .package(url: "https://github.com/\(name)", exact: version, traits: isBare ? [] : [.defaults])
}

let package = Package(
    name: "covey", products: programs.map { .executable(name: $0, targets: [$0]) },
    dependencies: usesPackages ? packages : [], targets: targets, cxxLanguageStandard: .cxx17)
