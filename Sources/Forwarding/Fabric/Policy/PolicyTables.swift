// SPDX-License-Identifier: Apache-2.0
import HashTreeCollections
import Topology
import Wire

/// Compiled chains, address groups, translations and pools. A change compiles only what it touches; the rest is shared with the
/// previous tables.
package struct PolicyTables: @unchecked Sendable {  // the memory that views point to is never written
    /// Views that the simulation reads by index. They point into memory of the programs below.
    package var chains: [ChainView?] = []
    package var groups: [AddressGroupView] = []
    var programs: [ChainProgram?] = []
    var groupPrograms: [AddressGroupProgram] = []
    var indexOfChain = TreeDictionary<DevicePath, Int32>()
    var indexOfGroup = TreeDictionary<DevicePath, Int32>()
    /// Translations of routers, by index.
    package private(set) var translations: [UnsafePointer<TranslationView>?] = []
    private var translationPrograms: [TranslationProgram?] = []
    private var indexOfTranslation = TreeDictionary<DevicePath, Int32>()
    /// Pools of servers, by index.
    private var pools = PagedArray<PoolProgram?>()
    private var pathOfPool = PagedArray<DevicePath>()
    private var deletedPools = 0
    package private(set) var frontends = FrontendTables()
    private var indexOfPool = TreeDictionary<DevicePath, Int32>()
    /// Words in a bitmap of the largest chain.
    package var words = 0

    var security = SecurityTables()

    init() {}

    /// Index of a chain by its name; -1: there is none.
    func chain(_ name: String?, of tenant: String) -> Int32 {
        guard let name else { return -1 }
        return indexOfChain[DevicePath(tenant: tenant, name: name)] ?? -1
    }

    /// The origin of a compiled chain.
    package func kind(_ chain: Int32) -> ChainProgram.Kind { programs[Int(chain)]?.kind ?? .chain }

    /// The path of a chain, or of the router that its rules belong to.
    package func path(_ chain: Int32) -> DevicePath? { programs[Int(chain)]?.path }

    /// Returns the index for a new chain.
    mutating func reserveChain() -> Int32 {
        programs.append(nil)
        chains.append(nil)
        return Int32(programs.count - 1)
    }

    mutating func put(_ program: ChainProgram, at index: Int32) {
        programs[Int(index)] = program
        chains[Int(index)] = program.view
        words = max(words, program.view.words)
    }

    /// Stores a compiled address group. A known group keeps its index.
    mutating func put(_ program: AddressGroupProgram, at path: DevicePath) {
        if let index = indexOfGroup[path] {
            groupPrograms[Int(index)] = program
            groups[Int(index)] = program.view
        } else {
            indexOfGroup[path] = Int32(groupPrograms.count)
            groupPrograms.append(program)
            groups.append(program.view)
        }
    }

    /// Reserves indices for new chains, then compiles the chains and groups that are new or changed.
    mutating func update(_ topology: Topology, chains changed: Set<DevicePath>, groups changedGroups: Set<DevicePath>) {
        for path in changedGroups.sorted() {
            guard let group = topology.addressGroups[path] else {
                // Chains that referred to the group are compiled without it. Its place stays unused.
                indexOfGroup[path] = nil
                continue
            }
            put(AddressGroupProgram(group), at: path)
        }
        for path in changed.sorted() {
            if topology.chains[path] == nil {
                indexOfChain[path] = nil
            } else if indexOfChain[path] == nil {
                indexOfChain[path] = reserveChain()
            }
        }
        for path in changed {
            guard let chain = topology.chains[path], let index = indexOfChain[path] else { continue }
            let source = ChainSource(
                chain, chain: { self.chain($0, of: path.tenant) },
                group: { indexOfGroup[DevicePath(tenant: path.tenant, name: $0)] ?? -1 })
            put(ChainProgram(source, tag: .chain(path)), at: index)
        }
    }

    /// Compiles pools that are new or changed. A pool that is added again gets its previous index.
    mutating func updatePools(_ topology: Topology, _ changed: Set<DevicePath>, on host: String) {
        for path in changed.sorted() {
            let program = topology.pools[path].map { PoolProgram($0, on: host) }
            if let index = indexOfPool[path] {
                deletedPools += (program == nil ? 1 : 0) - (pools[Int(index)] == nil ? 1 : 0)
                pools[Int(index)] = program
            } else if program != nil {
                indexOfPool[path] = Int32(pools.count)
                pools.append(program)
                pathOfPool.append(path)
            }
        }
    }

    /// Call this after ``updatePools(_:_:on:)``.
    mutating func updateVIPs(_ changed: Set<DevicePath>, from old: Topology, to new: Topology) {
        let poolIndices = indexOfPool
        for router in frontends.update(changed, from: old, to: new, poolIndex: { poolIndices[$0] ?? -1 }) {
            guard let index = indexOfTranslation[router], let old = translationPrograms[Int(index)] else { continue }
            let program = TranslationProgram(old, vips: frontends.ofRouter[router] ?? RouterFrontends())
            (translationPrograms[Int(index)], translations[Int(index)]) = (program, program.view)
        }
    }

    /// Members of a pool in one address family; `nil`: there is no such pool.
    @inline(__always)
    package func pool(_ index: Int32, _ family: AddressFamily, onlyLocal: Bool = false) -> PoolView? {
        index < 0 ? nil : pools[Int(index)]?.view(family, onlyLocal: onlyLocal)
    }

    /// The members that this host prefers. `rank` must be below ``PoolView/preferenceCount``.
    package func pool(_ index: Int32, _ family: AddressFamily, preference rank: UInt8) -> PoolView? {
        guard let views = pools[Int(index)]?.preferred[Int(rank)] else { return nil }
        return family == .ipv4 ? views.v4 : views.v6
    }

    package func poolPath(_ index: Int32) -> DevicePath? { index < 0 ? nil : pathOfPool[Int(index)] }

    /// Compiles the translations of a router and returns their index; -1: there are none.
    ///
    /// - Parameter ports: the router's ports.
    mutating func updateTranslation(of router: Router, _ ports: [TranslationProgram.RouterPort]) -> Int32 {
        let poolIndices = indexOfPool
        frontends.update(router.path, to: router) { poolIndices[$0] ?? -1 }
        guard !router.translation.isEmpty || frontends.ofRouter[router.path] != nil else {
            removeTranslation(of: router.path)
            return -1
        }
        let index: Int32
        if let known = indexOfTranslation[router.path] {
            index = known
        } else {
            index = Int32(translationPrograms.count)
            indexOfTranslation[router.path] = index
            translationPrograms.append(nil)
            translations.append(nil)
        }
        // Its two lists of rules are stored among the chains.
        let old = translations[Int(index)]?.pointee
        let lists = (destination: old?.destinationChain ?? reserveChain(), source: old?.sourceChain ?? reserveChain())
        let program = TranslationProgram(
            router, ports, vips: frontends.ofRouter[router.path] ?? RouterFrontends(), chains: lists,
            group: { indexOfGroup[DevicePath(tenant: router.path.tenant, name: $0)] ?? -1 },
            members: { name in
                indexOfPool[DevicePath(tenant: router.path.tenant, name: name)].flatMap { pools[Int($0)] }?.members
                    ?? []
            })
        put(program.destinationList, at: lists.destination)
        put(program.sourceList, at: lists.source)
        translationPrograms[Int(index)] = program
        translations[Int(index)] = program.view
        return index
    }

    /// Gives a router's translations the new members of pools. Returns false if a pool is new: VIPs refer to it by index, and
    /// have to be compiled again.
    mutating func updateServers(of router: DevicePath, pools changed: Set<DevicePath>, before: PolicyTables) -> Bool {
        guard let index = indexOfTranslation[router], let old = translationPrograms[Int(index)] else { return false }
        var members: [(pool: String, old: [PoolMember], new: [PoolMember])] = []
        for path in changed {
            guard let pool = before.indexOfPool[path].map(Int.init) else { return false }
            members.append((path.name, before.pools[pool]?.members ?? [], pools[pool]?.members ?? []))
        }
        let program = TranslationProgram(old, members: members)
        (translationPrograms[Int(index)], translations[Int(index)]) = (program, program.view)
        return true
    }

    /// Removes the translations of a router. Their places stay unused.
    mutating func removeTranslation(of router: DevicePath) {
        guard let index = indexOfTranslation[router] else { return }
        frontends.update(router, to: nil) { _ in -1 }
        indexOfTranslation[router] = nil
        translations[Int(index)] = nil
        translationPrograms[Int(index)] = nil
    }

    /// Number of unused places.
    var waste: Int {
        programs.count - indexOfChain.count - 2 * indexOfTranslation.count
            - 2 * (security.ofGroup.count + security.ofSet.count) + groupPrograms.count - indexOfGroup.count
            + deletedPools
    }
}
