// swift-tools-version: 6.1
import Foundation
import PackageDescription

// The list of targets is the architecture: a target imports only targets on floors below its own.
// ARCHITECTURE.md tells what each floor is for.

/// Set by `make fuzz` to the path of libFuzzer: the rooms are then built with coverage, and the fuzz target is there.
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
    ] + (fuzzer == nil ? [] : [.unsafeFlags(["-sanitize=fuzzer"])])
    + (warningsAreErrors ? [.unsafeFlags(["-warnings-as-errors"])] : [])

/// For rooms that no packet waits for: LLVM alone optimizes them. They take a third of the time to compile, and less memory.
let small =
    strict + [.unsafeFlags(["-Osize", "-Xfrontend", "-disable-sil-perf-optzns"], .when(configuration: .release))]

/// For rooms that work on each change, but not on each packet: less is inlined. They take a fifth less time to compile.
let compact = strict + [.unsafeFlags(["-Osize"], .when(configuration: .release))]

/// For rooms whose lookups lie on the path of a packet: other rooms inline the small and the generic ones. `@inlinable` would
/// do the same only if every record and field that a lookup touches were public.
let inlined = strict + [.unsafeFlags(["-cross-module-optimization"], .when(configuration: .release))]

/// For programs: Swift's libraries within. Said to the linker alone, because tests load the libraries and share the objects.
let alone: [LinkerSetting] = [
    .unsafeFlags(
        ["-static-stdlib", "-lCoreFoundation", "-l_FoundationICU", "-l_FoundationCShims", "-l_FoundationCollections"],
        .when(configuration: .release)),
    // Relocations and exported symbols stay in a node's memory: 3 MB, unless packed (which gold can't do) and left out.
    .unsafeFlags(
        ["-use-ld=lld", "-Xlinker", "-zpack-relative-relocs", "-Xlinker", "--no-export-dynamic"],
        .when(configuration: .release)),
]

/// A room of the floor plan.
func room(_ name: String, _ dependencies: [Target.Dependency] = [], _ settings: [SwiftSetting] = strict) -> Target {
    .target(name: name, dependencies: dependencies, swiftSettings: settings)
}

/// The tests of a room, in `Tests/<Room>Tests`. Not optimized: most of them run once.
func tests(_ name: String, _ dependencies: [Target.Dependency] = [], exclude: [String] = []) -> Target {
    .testTarget(
        name: "\(name)Tests", dependencies: [.byName(name: name), "TestSupport"] + dependencies, exclude: exclude,
        swiftSettings: strict + [.unsafeFlags(["-Onone"], .when(configuration: .release))])
}

let package = Package(
    name: "selvage",
    products: [.executable(name: "selvage", targets: ["selvage"])],
    dependencies: [
        .package(url: "https://github.com/apple/swift-argument-parser", exact: "1.8.2"),
        .package(url: "https://github.com/apple/swift-collections", exact: "1.6.0"),
        .package(url: "https://github.com/apple/swift-nio", exact: "2.101.2"),
        // For its copy of libyaml, `CYaml`, which isn't part of its versioned interface.
        .package(url: "https://github.com/jpsim/Yams", exact: "6.2.2"),
    ],
    targets: [
        // Floor 0: C that Swift cannot see.
        .target(name: "CLinux", cSettings: strictC),
        .systemLibrary(
            name: "CNetlink", pkgConfig: "libnl-genl-3.0", providers: [.apt(["libnl-3-dev", "libnl-genl-3-dev"])]),

        .systemLibrary(name: "CSQLite", pkgConfig: "sqlite3", providers: [.apt(["libsqlite3-dev"])]),
        .systemLibrary(name: "COpenSSL", pkgConfig: "openssl", providers: [.apt(["libssl-dev"])]),

        // ... and the files of the console's page, which the C preprocessor embeds.
        .target(name: "CConsole", exclude: ["Page"], cSettings: strictC),

        // Floor 1: words of the wire, and the kernel's doors.
        room("Wire"),
        room("Fields", ["Wire"], compact),
        room("Linux", ["CLinux"]),
        room("Netlink", ["Wire", "CLinux", "Linux", "CNetlink"], compact),
        room("SQLite", ["CSQLite"]),
        room("TLS", ["COpenSSL", .product(name: "NIOCore", package: "swift-nio")]),

        // Floor 2: what tenants and operators draw.
        room(
            "Topology", ["Wire", "Fields", .product(name: "HashTreeCollections", package: "swift-collections")], compact
        ),
        // ... and how a cluster agrees on it.
        room("Consensus", ["Wire"]),
        // ... and how nodes tell each other of flows.
        room("Gossip", ["Wire", .product(name: "DequeModule", package: "swift-collections")]),

        // ... and how hosts agree on keys, and encrypt tunnels with them.
        room("Encryption", ["Wire", "COpenSSL"]),

        // ... and the only writer of a host's own network.
        room("HostStack", ["Wire", "Linux", "Netlink", "CLinux"], small),

        // ... and what doctor's measurements mean.
        room("Diagnosis", ["Wire", "Fields"], small),

        // ... and how requests arrive.
        room(
            "HTTP",
            [
                "Wire", "Linux", "TLS", .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"), .product(name: "NIOHTTP1", package: "swift-nio"),
            ], compact),

        // Floor 3: the tables that decide a packet; who carries that out; how a drawing is stored and read.
        room(
            "Fabric", ["Wire", "Topology", .product(name: "HashTreeCollections", package: "swift-collections")],
            inlined
        ),
        room("FlowTables", ["Wire", "Topology"], inlined),
        room("Datapath", ["Wire", "Encryption", "Linux", "Netlink", "HostStack", "CLinux", "CNetlink"]),
        room(
            "Store",
            [
                "Wire", "Fields", "Topology", "Consensus", "SQLite", "TLS", "Linux",
                .product(name: "HashTreeCollections", package: "swift-collections"),
                .product(name: "NIOCore", package: "swift-nio"), .product(name: "NIOPosix", package: "swift-nio"),
            ], compact),
        room("Manifest", ["Wire", "Fields", "Topology", .product(name: "Yams", package: "Yams")], small),
        // ... and which ports and addresses machines get when they start.
        room("Machines", ["Wire", "Fields", "Topology"], small),

        // ... and how a browser gets the console.
        room(
            "Console",
            [
                "CConsole", "HTTP", .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
            ], small),

        // Floor 4: what happens to a packet; what packets left behind, on all hosts.
        room(
            "Simulation",
            [
                "Wire", "Topology", "Fabric", "FlowTables",
                .product(name: "HashTreeCollections", package: "swift-collections"),
            ]),
        room("FlowState", ["Wire", "Topology", "FlowTables", "Gossip", "SQLite", "Linux", "TLS", "CLinux"]),

        // ... and what can happen to all packets.
        room("Reachability", ["Wire", "Fields", "Topology", "Fabric", "FlowTables", "Simulation"]),

        // ... and callers, their rights, and the requests for single objects.
        room(
            "Endpoints",
            [
                "Wire", "Fields", "Topology", "Manifest", "Machines", "Reachability", "Store", "TLS", "Linux", "HTTP",
                .product(name: "NIOCore", package: "swift-nio"), .product(name: "NIOHTTP1", package: "swift-nio"),
            ], compact),

        // ... and what a topology needs of a host's own network.
        room("HostSide", ["Wire", "Fields", "Topology", "Machines", "HostStack", "Netlink"], small),

        // ... and what OpenStack's resources mean.
        room("Neutron", ["Wire", "Fields", "Topology", "Machines"], small),

        // Floor 5: the forwarding engine.
        room(
            "Agent",
            [
                "Wire", "Topology", "Fabric", "FlowTables", "Simulation", "FlowState", "Gossip", "Datapath", "Linux",
                "Netlink", "HostStack", "CLinux", .product(name: "DequeModule", package: "swift-collections"),
            ]),

        // ... and how members of pools are checked, from inside their network.
        room(
            "Names",
            [
                "Wire", "Topology", "Simulation", "Linux", .product(name: "DequeModule", package: "swift-collections"),
                .product(name: "NIOCore", package: "swift-nio"), .product(name: "NIOPosix", package: "swift-nio"),
            ]),
        room(
            "Health",
            [
                "Wire", "Topology", "FlowTables", "Netlink", "TLS", "Linux", "CLinux",
                .product(name: "NIOCore", package: "swift-nio"), .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
            ]),

        // ... and how routers outside are spoken with.
        room("Gateway", ["Wire", "Topology", "Netlink", "Linux", "CLinux"], small),

        // Floor 6: how the cluster is asked.
        room(
            "API",
            [
                "Wire", "Fabric", "FlowTables", "Fields", "Topology", "Manifest", "Consensus", "Store", "TLS", "Linux",
                "Simulation", "FlowState", "Gossip", "Datapath", "Agent", "Gateway", "Netlink", "Machines", "Neutron",
                "HTTP", "Endpoints", "Diagnosis", "Encryption", "Reachability", "Console",
                .product(name: "NIOCore", package: "swift-nio"), .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
            ], small),

        // Floor 7: how a host becomes one of a cluster's.
        room(
            "Founding",
            [
                "Wire", "Topology", "Consensus", "Store", "TLS", "Endpoints", "API", "Linux",
                .product(name: "NIOCore", package: "swift-nio"), .product(name: "NIOPosix", package: "swift-nio"),
            ], small),

        // ... and how container runtimes and hypervisors connect their machines.
        room(
            "Runtimes",
            ["Wire", "Fields", "Topology", "Machines", "Store", "Endpoints", "API", "Linux", "Netlink", "HostStack"],
            small),

        // ... and how hosts and the paths between them are measured.
        room(
            "Doctor",
            [
                "Wire", "Topology", "Consensus", "Diagnosis", "Store", "TLS", "HTTP", "API", "Linux", "Netlink",
                .product(name: "NIOCore", package: "swift-nio"), .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
            ], small),

        // Floor 8: one node.
        room(
            "Node",
            [
                "Wire", "Fields", "SQLite", "Topology", "Fabric", "FlowTables", "Simulation", "FlowState", "Gossip",
                "Datapath", "Manifest", "Machines", "HostStack", "HostSide", "Runtimes", "Diagnosis", "Doctor",
                "Agent", "Encryption", "Reachability", "Consensus", "Health", "Names", "Gateway", "Store", "TLS",
                "Endpoints", "API",
                "Founding",
                "Linux",
                "Netlink", "CLinux", .product(name: "NIOCore", package: "swift-nio"),
            ], small),

        // ... and a whole cluster on one host.
        room(
            "Lab",
            [
                "Wire", "Store", "Fields", "Topology", "Manifest", "Endpoints", "API", "Founding", "Gateway", "Linux",
                "Netlink",
                "CLinux",
            ],
            small),

        // Floor 9: what asks nodes, and prints their answers.
        room(
            "Command",
            [
                "Wire", "Fields", "Topology", "Manifest", "Consensus", "Store", "TLS", "Endpoints", "API", "Founding",
                "Lab", "Diagnosis", "Doctor", "Reachability", "Machines", "Gateway", "Linux", "Netlink", "HTTP",
                "Console",
                .product(name: "NIOCore", package: "swift-nio"), .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ], small),

        // Floor 10: the program.
        .executableTarget(
            name: "selvage",
            dependencies: [
                "Command", "Node", "Datapath", "Runtimes", "Founding", "Manifest", "Gateway", "Store", "Linux",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ],
            swiftSettings: small, linkerSettings: alone),

        // What tests share, and the tests, a target a room.
        .target(
            name: "TestSupport", dependencies: ["Wire", "Topology", "FlowTables", "Manifest"],
            path: "Tests/TestSupport",
            swiftSettings: strict),
        .target(name: "CCount", path: "Tests/Bench/CCount", cSettings: strictC),
        .executableTarget(
            name: "selvage-bench",
            dependencies: [
                "Wire", "Topology", "Fabric", "FlowTables", "Simulation", "Manifest", "FlowState", "Gossip", "Agent",
                "Consensus", "Store", "TLS", "Linux", "CLinux", "CCount", "TestSupport",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ],
            path: "Tests/Bench/Sources", swiftSettings: strict, linkerSettings: alone),
        tests("Wire"),
        tests("Topology", ["Wire"]),
        tests("Manifest", ["Wire", "Fields", "Topology"]),
        tests("Simulation", ["Wire", "Topology", "Fabric", "FlowTables"]),
        tests("Datapath", ["Wire", "HostStack", "Linux", "Netlink", "CLinux"]),
        tests("FlowState", ["Wire", "Topology", "FlowTables", "Gossip", "SQLite", "Linux", "CLinux", "TLS"]),
        tests("Agent", ["Wire", "Topology", "Fabric", "FlowTables", "Simulation", "FlowState", "Datapath"]),
        tests("Consensus", ["ClusterSimulation"]),
        tests("Encryption", ["Wire"]),
        tests("Reachability", ["Wire", "Topology", "Fabric", "FlowTables", "Simulation", "Manifest"]),
        tests("Gossip", ["Wire"]),
        tests("Diagnosis", ["Wire", "Fields", "Topology"]),
        tests("Health", ["Wire", "Topology", "FlowTables"]),
        tests("Gateway", ["Wire", "Topology", "Manifest", "Netlink", "Linux", "CLinux"]),
        tests("Names", ["Wire", "Topology", "Fabric", "Simulation"]),
        tests("Machines", ["Wire", "Fields", "Topology"]),
        tests("HostSide", ["Wire", "Fields", "Topology", "Machines", "HostStack", "Netlink"]),
        tests("Neutron", ["Wire", "Fields", "Topology", "Machines", "Manifest"]),
        tests(
            "Endpoints",
            [
                "Wire", "Fields", "Topology", "Manifest", "Fabric", "Simulation", "Consensus", "Store", "TLS", "HTTP",
                "API",
                "Machines", "Neutron", "Linux", .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
            ]),
        tests(
            "HTTP",
            [
                "TLS", .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
                .product(name: "NIOEmbedded", package: "swift-nio"),
            ]),
        tests("Command", ["Endpoints", "API"]),
        tests("Node", ["Agent", "Wire", "Topology", "Founding", "TLS", "Linux", "Consensus", "Store", "Endpoints"]),
        tests(
            "Store",
            ["Manifest", "Consensus", "SQLite", "TLS", "Topology", .product(name: "NIOCore", package: "swift-nio")],
            exclude: ["Fixtures"]),
        tests(
            "TLS",
            [.product(name: "NIOCore", package: "swift-nio"), .product(name: "NIOEmbedded", package: "swift-nio")]),

        // Whole clusters of pure parts in one process, with time, network and disks that a seed makes up.
        .target(
            name: "ClusterSimulation",
            dependencies: [
                "Wire", "Topology", "Fabric", "FlowTables", "Consensus", "Gossip", "FlowState", "Datapath", "Agent",
                "Encryption", "Simulation", "TestSupport",
            ], path: "Tests/ClusterSimulation",
            swiftSettings: strict),
        .executableTarget(
            name: "selvage-sim",
            dependencies: [
                "ClusterSimulation", "Encryption", "Consensus", "FlowState", "Linux", "TestSupport", "Topology", "Wire",
                "Fabric",
                "FlowTables", "Simulation", .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ],
            path: "Tests/Simulator", swiftSettings: strict, linkerSettings: alone),
    ]
)

if let fuzzer {
    package.targets.append(
        .executableTarget(
            name: "selvage-fuzz",
            dependencies: [
                "Wire", "Topology", "Fabric", "FlowTables", "Simulation", "FlowState", "Gossip", "Netlink", "Datapath",
                "Manifest", "Agent", "Consensus", "Store", "TLS", "Endpoints", "API", "Founding", "Node", "Machines",
                "Reachability",
                "Neutron", "Diagnosis", "HostStack", "Names", "Encryption",
                "TestSupport",
                .product(name: "NIOCore", package: "swift-nio"), .product(name: "NIOEmbedded", package: "swift-nio"),
            ],
            path: "Tests/Fuzz", exclude: ["Corpus"],
            swiftSettings: [.swiftLanguageMode(.v5), .enableExperimentalFeature("Lifetimes")],
            linkerSettings: [.unsafeFlags([fuzzer, "-lstdc++"])]))
    package.targets.removeAll { $0.type == .test || $0.name == "selvage-bench" || $0.name == "selvage-sim" }
    package.products = []
}
