// swift-tools-version: 6.1
import Foundation
import PackageDescription

// Each folder of Sources is a layer. ARCHITECTURE.md tells what its targets are for.

/// Set by `make fuzz` to the path of libFuzzer: the targets are then built with coverage, and the fuzz target is there.
let fuzzer = ProcessInfo.processInfo.environment["SELVAGE_FUZZER"]

/// Set by CI. Elsewhere warnings stay warnings, because a newer compiler may have new ones.
let warningsAreErrors = ProcessInfo.processInfo.environment["SELVAGE_WARNINGS"] == "errors"
let strictC: [CSetting] = warningsAreErrors ? [.unsafeFlags(["-Werror"])] : []

let strict: [SwiftSetting] =
    [
        .swiftLanguageMode(.v6),
        .enableUpcomingFeature("ExistentialAny"),
        .enableUpcomingFeature("MemberImportVisibility"),
        .enableExperimentalFeature("Lifetimes"),
        // Programs and tests are made of the same optimized objects: this costs neither speed nor time to build.
        .unsafeFlags(["-enable-testing"], .when(configuration: .release)),
        // Line tables are enough to resolve a crash report.
        .unsafeFlags(["-Xfrontend", "-gline-tables-only"], .when(configuration: .release)),
    ] + (fuzzer == nil ? [] : [.unsafeFlags(["-sanitize=fuzzer"])])
    + (warningsAreErrors ? [.unsafeFlags(["-warnings-as-errors"])] : [])

/// For targets that no packet waits for: LLVM alone optimizes them. They take a third of the time to compile, and less memory.
let small =
    strict + [.unsafeFlags(["-Osize", "-Xfrontend", "-disable-sil-perf-optzns"], .when(configuration: .release))]

/// For targets that work on each change, but not on each packet: less is inlined. They take a fifth less time to compile.
let compact = strict + [.unsafeFlags(["-Osize"], .when(configuration: .release))]

/// For targets whose lookups lie on the path of a packet: other targets inline the small and the generic ones. `@inlinable` would
/// do the same only if every record and field that a lookup touches were public.
let inlined = strict + [.unsafeFlags(["-cross-module-optimization"], .when(configuration: .release))]

/// glibc before 2.36, as in RHEL 9 and Ubuntu 22.04, refuses a program with packed relocations.
let loadsPackedRelocations: Bool = {
    var text = [UInt8](repeating: 0, count: 32)
    let length = confstr(Int32(_CS_GNU_LIBC_VERSION), &text, text.count)
    let version = String(decoding: text.prefix(length), as: UTF8.self).split { !$0.isNumber }.compactMap { Int($0) }
    return !version.lexicographicallyPrecedes([2, 36])
}()

let quickLinker = LinkerSetting.unsafeFlags(["-use-ld=lld"])

/// For programs: Swift's libraries within. Said to the linker alone, because tests load the libraries and share the objects.
let alone: [LinkerSetting] = [
    quickLinker,
    .unsafeFlags(
        ["-static-stdlib", "-l_FoundationCShims", "-l_FoundationCollections"],
        .when(configuration: .release)),
    // Relocations and exported symbols stay in a node's memory: 3 MB, unless packed (which gold can't do) and left out.
    .unsafeFlags(
        ["-Xlinker", "--no-export-dynamic"]
            + (loadsPackedRelocations ? ["-Xlinker", "-zpack-relative-relocs"] : []),
        .when(configuration: .release)),
]

/// Only test tools may import all of Foundation. It needs ICU, which the product leaves out for its size.
let fullFoundation: [LinkerSetting] = [
    .unsafeFlags(["-lCoreFoundation", "-l_FoundationICU"], .when(configuration: .release))
]

/// Crash reports name the build ID, and need a signal stack in every thread: see `CLinux/threads.c`.
let crashReports: [LinkerSetting] = [.unsafeFlags(["-Xlinker", "--build-id", "-Xlinker", "--wrap=pthread_create"])]

let argumentParser = Target.Dependency.product(name: "ArgumentParser", package: "swift-argument-parser")
let deques = Target.Dependency.product(name: "DequeModule", package: "swift-collections")
let hashTrees = Target.Dependency.product(name: "HashTreeCollections", package: "swift-collections")
let logging = Target.Dependency.product(name: "Logging", package: "swift-log")
let nioCore = Target.Dependency.product(name: "NIOCore", package: "swift-nio")
let nioEmbedded = Target.Dependency.product(name: "NIOEmbedded", package: "swift-nio")
let nioHTTP = Target.Dependency.product(name: "NIOHTTP1", package: "swift-nio")
let nioPosix = Target.Dependency.product(name: "NIOPosix", package: "swift-nio")

/// - Parameter path: `LAYER/NAME`, below `Sources`.
func target(_ path: String, _ dependencies: [Target.Dependency], _ settings: [SwiftSetting] = strict) -> Target {
    .target(
        name: String(path.split(separator: "/")[1]), dependencies: dependencies, path: "Sources/\(path)",
        swiftSettings: settings)
}

func library(_ name: String, _ pkgConfig: String, from packages: [String]) -> Target {
    .systemLibrary(name: name, path: "Sources/System/\(name)", pkgConfig: pkgConfig, providers: [.apt(packages)])
}

/// The tests of a target, in `Tests/Unit/NAMETests`. Not optimized: most of them run once.
func tests(_ name: String, _ dependencies: [Target.Dependency]) -> Target {
    .testTarget(
        name: "\(name)Tests", dependencies: [.byName(name: name), "TestSupport"] + dependencies,
        path: "Tests/Unit/\(name)Tests",
        swiftSettings: strict + [.unsafeFlags(["-Onone"], .when(configuration: .release))],
        linkerSettings: [quickLinker])
}

/// The operating system, its libraries, and the formats on the wire.
let systemLayer: [Target] = [
    .target(name: "CLinux", path: "Sources/System/CLinux", cSettings: strictC),
    library("CNetlink", "libnl-genl-3.0", from: ["libnl-3-dev", "libnl-genl-3-dev"]),
    library("CSQLite", "sqlite3", from: ["libsqlite3-dev"]),
    library("COpenSSL", "openssl", from: ["libssl-dev"]),
    library("CYAML", "yaml-0.1", from: ["libyaml-dev"]),
    target("System/Wire", []),
    target("System/Log", ["Wire", logging], compact),
    target("System/Linux", ["CLinux", "Log", "Wire"]),
    target("System/Netlink", ["CLinux", "CNetlink", "Linux", "Wire"], compact),
    target("System/SQLite", ["CSQLite"]),
    target("System/TLS", ["COpenSSL", nioCore]),
    target("System/HostStack", ["CLinux", "Linux", "Netlink", "Wire"], small),
    target("System/HTTP", ["Linux", "TLS", "Wire", nioCore, nioHTTP, nioPosix], compact),
]

/// Virtual networks as tenants and operators describe them.
let modelLayer: [Target] = [
    target("Model/Fields", ["Wire"], compact),
    target("Model/Topology", ["Fields", "Wire", hashTrees], compact),
    target("Model/Manifest", ["CYAML", "Fields", "Linux", "Topology", "Wire"], small),
    target("Model/Machines", ["Fields", "Topology", "Wire"], small),
    target("Model/Editing", ["Fields", "Machines", "Manifest", "Topology", "Wire"], small),
]

/// The packets of one host: their simulation, flows and state, and the services on their path.
let forwardingLayer: [Target] = [
    target("Forwarding/Gossip", ["Wire", deques]),
    target("Forwarding/Encryption", ["COpenSSL", "Wire"]),
    target("Forwarding/Fabric", ["Topology", "Wire", hashTrees], inlined),
    target("Forwarding/FlowTables", ["Topology", "Wire"], inlined),
    target(
        "Forwarding/Datapath",
        ["CLinux", "CNetlink", "Encryption", "HostStack", "Linux", "Log", "Netlink", "Wire", deques]),
    target("Forwarding/Ownership", [], inlined),
    target("Forwarding/Simulation", ["Fabric", "FlowTables", "Ownership", "Topology", "Wire", hashTrees]),
    target(
        "Forwarding/FlowState",
        ["CLinux", "FlowTables", "Gossip", "Linux", "Log", "SQLite", "TLS", "Topology", "Wire", deques]),
    target("Forwarding/Reachability", ["Fabric", "FlowTables", "Simulation", "Topology", "Wire"]),
    target("Forwarding/HostSide", ["Fields", "HostStack", "Machines", "Netlink", "Topology", "Wire"], small),
    target(
        "Forwarding/Agent",
        [
            "CLinux", "Datapath", "Fabric", "FlowState", "FlowTables", "Gossip", "HostStack", "Linux", "Log",
            "Machines", "Netlink", "Ownership", "Simulation", "Topology", "Wire", deques,
        ]),
    target("Forwarding/Names", ["Linux", "Netlink", "Simulation", "Topology", "Wire", deques, nioCore, nioPosix]),
    target(
        "Forwarding/Health",
        ["CLinux", "FlowTables", "Linux", "Netlink", "TLS", "Topology", "Wire", nioCore, nioHTTP, nioPosix], compact),
    target(
        "Forwarding/Gateway", ["CLinux", "Fields", "Linux", "Log", "Netlink", "Topology", "Wire", hashTrees], small),
]

/// The replicated log, the API and its client.
let clusterLayer: [Target] = [
    .target(name: "CConsole", path: "Sources/Cluster/CConsole", exclude: ["Page"], cSettings: strictC),
    target("Cluster/Consensus", ["Wire"]),
    target(
        "Cluster/Store",
        [
            "Consensus", "Fields", "Linux", "Log", "Machines", "SQLite", "TLS", "Topology", "Wire", hashTrees, nioCore,
            nioPosix,
        ],
        compact),
    target("Cluster/Controllers", ["Linux", "Log", "Store", "Wire"], compact),
    target("Cluster/Diagnosis", ["CLinux", "Fields", "Wire"], small),
    target("Cluster/Answers", ["Fields", "Reachability", "Topology", "Wire"], small),
    target(
        "Cluster/Client", ["Answers", "Fields", "Store", "TLS", "Topology", "Wire", nioCore, nioHTTP, nioPosix], small),
    target(
        "Cluster/Founding",
        ["Answers", "Client", "Consensus", "Linux", "Store", "TLS", "Topology", "Wire", nioCore, nioPosix], small),
    target(
        "Cluster/Doctor",
        [
            "Answers", "Client", "Consensus", "Diagnosis", "HTTP", "HostStack", "Linux", "Netlink", "Store", "TLS",
            "Topology", "Wire", nioCore, nioHTTP, nioPosix,
        ], small),
    target("Cluster/Console", ["CConsole", "HTTP", nioCore, nioHTTP], small),
    target(
        "Cluster/Endpoints",
        [
            "Answers", "Consensus", "Fields", "HTTP", "Linux", "Log", "Machines", "Manifest", "Reachability", "Store",
            "TLS",
            "Topology", "Wire", nioCore, nioHTTP,
        ], compact),
    target(
        "Cluster/API",
        [
            "Agent", "Answers", "Consensus", "Console", "Datapath", "Diagnosis", "Editing", "Encryption", "Endpoints",
            "Fabric", "Fields", "FlowState", "FlowTables", "Gateway", "Gossip", "HTTP", "Linux", "Log", "Machines",
            "Manifest", "Netlink", "Reachability", "Simulation", "Store", "TLS", "Topology", "Wire", nioCore, nioHTTP,
            nioPosix,
        ], small),
]

/// Other programs' protocols.
let integrationsLayer: [Target] = [
    target("Integrations/Kubernetes", ["Fields", "Machines", "TLS", "Topology", "Wire"], small),
    target(
        "Integrations/KubernetesController",
        [
            "Answers", "Client", "Controllers", "Endpoints", "Fields", "Kubernetes", "Linux", "Log", "Machines",
            "Manifest",
            "Store", "TLS", "Topology", "Wire", nioCore,
        ], small),
    target(
        "Integrations/Runtimes",
        ["Answers", "Client", "Fields", "HostStack", "Kubernetes", "Linux", "Machines", "Netlink", "Topology", "Wire"],
        small),
    target(
        "Integrations/Docker",
        [
            "API", "Answers", "Client", "Endpoints", "Fields", "HTTP", "HostStack", "Linux", "Machines", "Netlink",
            "Runtimes", "Store", "TLS", "Topology", "Wire", nioCore, nioHTTP, nioPosix,
        ], small),
    target(
        "Integrations/Hypervisors", ["Client", "Fields", "HostStack", "Linux", "Machines", "Topology", "Wire"], small),
    target(
        "Integrations/KubernetesLifecycle",
        [
            "Answers", "CLinux", "Client", "Consensus", "Controllers", "Endpoints", "Fields", "Founding",
            "Kubernetes", "KubernetesController", "Linux", "Log", "Machines", "Manifest", "Netlink", "Store", "TLS",
            "Topology", "Wire",
        ], small),
    target("Integrations/Neutron", ["Fields", "Machines", "Topology", "Wire"], small),
    target(
        "Integrations/OpenStack",
        [
            "Agent", "Answers", "Client", "Endpoints", "Fields", "HTTP", "Linux", "Neutron", "Simulation", "Store",
            "TLS", "Topology", "Wire", nioCore, nioHTTP,
        ], small),
]

/// A node, a lab, and the commands.
let programLayer: [Target] = [
    target(
        "Program/Node",
        [
            "API", "Agent", "Answers", "CLinux", "Consensus", "Controllers", "Datapath", "Diagnosis", "Docker",
            "Doctor", "Encryption", "Endpoints", "Fabric", "Fields", "FlowState", "FlowTables", "Founding", "Gateway",
            "Gossip", "Health", "HostSide", "HostStack", "Hypervisors", "Kubernetes", "KubernetesController", "Linux",
            "Log", "Machines", "Names", "Netlink",
            "Neutron", "OpenStack", "Reachability", "Runtimes", "SQLite", "Simulation", "Store", "TLS", "Topology",
            "Wire", "KubernetesLifecycle", hashTrees, nioCore,
        ], small),
    target(
        "Program/Lab",
        [
            "Answers", "CLinux", "Client", "Fields", "Founding", "Gateway", "Linux", "Manifest", "Netlink", "Store",
            "Topology", "Wire",
        ], small),
    target(
        "Program/Command",
        [
            "Answers", "CLinux", "Client", "Consensus", "Console", "Diagnosis", "Doctor", "Editing", "Endpoints",
            "Fields", "Founding", "Gateway", "HTTP", "HostStack", "Lab", "Linux", "Log", "Machines", "Manifest",
            "Netlink", "Reachability", "Store", "TLS", "Topology", "Wire", argumentParser, nioCore, nioHTTP, nioPosix,
        ], small),
    .target(name: "CInstaller", path: "Sources/Program/CInstaller", cSettings: strictC),
    target("Program/Installer", ["CInstaller", "Linux", "Wire"], small),
    .executableTarget(
        name: "selvage",
        dependencies: [
            "Answers", "Command", "Datapath", "Docker", "Founding", "Gateway", "Gossip", "Installer", "Linux", "Log",
            "Manifest", "Node",
            "KubernetesLifecycle", "Runtimes", "Store", "TLS", "Wire", argumentParser,
        ],
        path: "Sources/Program/selvage", swiftSettings: small, linkerSettings: alone + crashReports),
]

let unitTests: [Target] = [
    tests(
        "Agent",
        [
            "Datapath", "Fabric", "FlowState", "FlowTables", "Gossip", "Linux", "Machines", "Simulation", "Topology",
            "Wire",
        ]),
    tests("Client", [nioCore, nioEmbedded, nioHTTP, nioPosix]),
    tests(
        "Command",
        [
            "API", "Answers", "Client", "Diagnosis", "Endpoints", "Founding", "Manifest", "Simulation", "Topology",
            "Wire", argumentParser,
        ]),
    tests("Consensus", ["ClusterSimulation"]),
    tests("Datapath", ["CLinux", "HostStack", "Linux", "Netlink", "Wire"]),
    tests("Diagnosis", ["Fields", "Topology", "Wire"]),
    tests("Encryption", ["Wire"]),
    tests(
        "Endpoints",
        [
            "API", "Answers", "Consensus", "Editing", "Fabric", "Fields", "HTTP", "Hypervisors", "Linux", "Machines",
            "Manifest", "Neutron", "OpenStack", "Reachability", "ReplicaSupport", "Simulation", "Store", "TLS",
            "Topology", "Wire", nioCore,
            nioHTTP,
        ]),
    tests("FlowState", ["CLinux", "FlowTables", "Gossip", "Linux", "Log", "SQLite", "TLS", "Topology", "Wire"]),
    tests("Gateway", ["Fields", "Linux", "Manifest", "Netlink", "Topology", "Wire"]),
    tests("Gossip", ["Wire"]),
    tests("HTTP", ["TLS", nioCore, nioEmbedded, nioHTTP]),
    tests("Health", ["FlowTables", "Topology"]),
    tests("HostSide", ["Fields", "HostStack", "Machines", "Netlink", "Topology", "Wire"]),
    tests(
        "KubernetesLifecycle",
        [
            "Answers", "Consensus", "Endpoints", "Fields", "Founding", "Kubernetes", "KubernetesController", "Machines",
            "Store",
            "TLS", "Topology", "Wire", nioCore, nioPosix,
        ]),
    tests("Log", ["Wire"]),
    tests("Editing", ["Fields", "Machines", "Manifest", "Topology"]),
    tests("Hypervisors", ["Fields", "HostStack", "Machines", "Manifest", "Topology", "Wire"]),
    tests("Kubernetes", ["Fabric", "Fields", "Machines", "Manifest", "Simulation", "Topology", "Wire"]),
    tests("Machines", ["Fields", "Topology", "Wire"]),
    tests("Manifest", ["Fields", "Topology", "Wire"]),
    tests("Names", ["Fabric", "Simulation", "Topology", "Wire"]),
    tests("Neutron", ["Fields", "Machines", "Manifest", "Topology"]),
    tests(
        "Node",
        [
            "API", "Agent", "Consensus", "Controllers", "Endpoints", "Fabric", "FlowState", "FlowTables", "Founding",
            "Gossip", "Linux", "Machines", "Manifest", "ReplicaSupport", "Simulation", "Store", "TLS", "Topology",
            "Wire",
        ]),
    tests("Ownership", []),
    tests(
        "Reachability", ["Fabric", "Fields", "FlowTables", "Machines", "Manifest", "Simulation", "Topology", "Wire"]),
    tests("Simulation", ["Agent", "Datapath", "Fabric", "FlowState", "FlowTables", "Manifest", "Topology", "Wire"]),
    tests("Store", ["Consensus", "Manifest", "SQLite", "TLS", "Topology", "Wire", nioCore]),
    tests("TLS", [nioCore, nioEmbedded]),
    tests("Topology", ["Wire"]),
    tests("Wire", []),
]

let testTools: [Target] = [
    .target(
        name: "TestSupport", dependencies: ["FlowTables", "Linux", "Log", "Manifest", "Topology", "Wire"],
        path: "Tests/Unit/TestSupport",
        swiftSettings: strict),
    .target(
        name: "ReplicaSupport", dependencies: ["Consensus", "Store", "TLS", "Topology", "Wire", nioCore],
        path: "Tests/Unit/ReplicaSupport", swiftSettings: small),
    // Whole clusters of pure parts in one process, with time, network and disks that a seed makes up.
    .target(
        name: "ClusterSimulation",
        dependencies: [
            "Agent", "Consensus", "Datapath", "Encryption", "Fabric", "FlowState", "FlowTables", "Gossip", "Simulation",
            "TestSupport", "Topology", "Wire",
        ],
        path: "Tests/Simulation/ClusterSimulation", swiftSettings: strict),
    .executableTarget(
        name: "selvage-sim",
        dependencies: [
            "ClusterSimulation", "Consensus", "Encryption", "Fabric", "Fields", "FlowState", "FlowTables", "Linux",
            "Machines", "Manifest", "Reachability", "Simulation", "TestSupport", "Topology", "Wire", argumentParser,
        ],
        path: "Tests/Simulation/SimCommand", swiftSettings: strict, linkerSettings: alone + fullFoundation),
    .target(name: "CCount", path: "Tests/Bench/CCount", cSettings: strictC),
    .executableTarget(
        name: "selvage-bench",
        dependencies: [
            "Agent", "CCount", "CLinux", "Consensus", "Fabric", "FlowState", "FlowTables", "Gossip", "Linux",
            "Manifest", "Simulation", "Store", "TLS", "TestSupport", "Topology", "Wire", argumentParser, nioCore,
        ],
        path: "Tests/Bench/Sources", swiftSettings: strict, linkerSettings: alone + fullFoundation),
]

/// In the order of imports: a target imports only those before it. `.ci/lint-layers` checks that.
let layers = [systemLayer, modelLayer, forwardingLayer, clusterLayer, integrationsLayer, programLayer]

let package = Package(
    name: "selvage",
    products: [.executable(name: "selvage", targets: ["selvage"])],
    dependencies: [
        .package(url: "https://github.com/apple/swift-argument-parser", exact: "1.8.2"),
        .package(url: "https://github.com/apple/swift-collections", exact: "1.6.0"),
        .package(url: "https://github.com/apple/swift-log", exact: "1.16.2"),
        .package(url: "https://github.com/apple/swift-nio", exact: "2.101.2"),
    ],
    targets: layers.flatMap { $0 } + unitTests + testTools
)

if let fuzzer {
    package.targets.append(
        .executableTarget(
            name: "selvage-fuzz",
            dependencies: [
                "API", "Agent", "Consensus", "Datapath", "Diagnosis", "Editing", "Encryption", "Endpoints", "Fabric",
                "Fields", "FlowState", "FlowTables", "Founding", "Gossip", "HostStack", "Hypervisors", "Machines",
                "HostSide", "Kubernetes", "KubernetesController", "Manifest", "Names",
                "Netlink", "Neutron", "Node", "Reachability", "Simulation", "Store", "TLS", "TestSupport", "Topology",
                "Wire", nioCore, nioEmbedded,
            ],
            path: "Tests/Fuzz", exclude: ["Corpus", "test_fuzz.py"],
            swiftSettings: [.swiftLanguageMode(.v5), .enableExperimentalFeature("Lifetimes")],
            linkerSettings: [.unsafeFlags([fuzzer, "-lstdc++"])]))
    package.targets.removeAll { $0.type == .test || $0.name == "selvage-bench" || $0.name == "selvage-sim" }
    package.products = []
}
