// SPDX-License-Identifier: Apache-2.0
import Fabric
import Topology
import Wire

/// Classes of ports and of addresses that no decision tells apart, in any of some versions of a region. One sample stands for
/// its class, so thousands of machines cost as much as their classes.
struct Partition {
    struct AddressClass {
        var all = Addresses()
        /// The second is for a sender that has the first.
        var samples: [IPAddress] = []
    }

    /// The members of each class. The first two are its samples.
    private(set) var ports: [[PortPath]] = []
    private(set) var addresses: [AddressClass] = []
    /// The machines that a simulation of the samples can meet, with their classes.
    private(set) var kept: [PortPath: Int] = [:]
    /// The classes whose ports differ between the versions.
    private(set) var changed: Set<Int> = []
    private(set) var families: Set<AddressFamily> = []
    let parties: [Party]
    /// The ports and the VIP objects of the parties that name an origin.
    private(set) var namedPorts: [Party: Set<PortPath>] = [:]
    private(set) var namedVIPs: [Party: Set<DevicePath>] = [:]
    /// The frontends of all versions, and their ports by address.
    private(set) var frontends: [Frontend] = []
    private(set) var endpoints: [IPAddress: Services] = [:]
    private var marks = AddressMarks([])
    private var classOfMark: [Int: Int] = [:]

    private struct Machine {
        var path: PortPath
        var addresses: [UInt128] = []
        /// A hash of all that decisions read, and its value in the first version.
        var mark = 0
        var firstMark: Int?
        var isChanged = true
    }

    init(_ versions: [Region], parties: [Party]) {
        self.parties = parties
        var stated = versions.reduce(into: Set<Addresses>()) { $0.formUnion($1.statedAddresses) }
        var named = Set(versions.flatMap(\.namedPorts))
        for case .network(let network) in parties { stated.insert(Addresses(networks: [network])) }
        for case .port(let path) in parties { named.insert(path) }
        for region in versions {
            families.formUnion(region.networks.map(\.family))
            let known = Set(frontends)
            frontends += region.frontends.filter { known.isEmpty || !known.contains($0) }
        }
        for frontend in frontends where frontend.isInRouter {
            if let address = frontend.address { endpoints[address, default: Services()].formUnion(frontend.services) }
        }
        for party in parties {
            guard let origin = party.origin else { continue }
            namedPorts[party] = Set(versions[0].whole.workloads(of: origin).map(\.path))
            let own = versions[0].whole.vips(of: origin)
            if !own.isEmpty { namedVIPs[party] = Set(own.map(\.path)) }
        }
        if families.isEmpty { families = [.ipv4] }
        stated.formUnion(families.map(Addresses.init(all:)))
        var marked = stated.flatMap { set in set.ranges.map { [mark = set.hashValue] in (range: $0, mark: mark) } }
        var machines = Self.machines(versions, named: named)
        for (number, members) in namedPorts.values.enumerated() {
            for place in machines.indices where members.contains(machines[place].path) {
                machines[place].mark = Self.blend(machines[place].mark, number)
            }
        }
        machines = Self.refine(machines, AddressMarks(marked))
        for machine in machines {
            for (place, number) in machine.addresses.enumerated() where number < .max {
                marked.append((number..<number + 1, Self.blend(machine.mark, place)))
            }
        }
        marks = AddressMarks(marked)
        makeAddressClasses()
        makePortClasses(machines, servers: versions.flatMap { $0.vips.flatMap($0.whole.servers) })
    }

    /// Empty for a router.
    func ports(of id: TerminalID) -> [PortPath] {
        switch id {
        case .machines(let number): ports[number]
        case .server(let path), .edge(let path): [path]
        case .router: []
        }
    }

    func addressClass(of address: IPAddress) -> Int? { classOfMark[marks[address.number]] }

    /// - Parameter set: a union of classes, or addresses that stand for theirs.
    func addressClasses(in set: Addresses) -> [Int] {
        var found: Set<Int> = []
        for range in set.ranges {
            let first = marks.steps.indices.partitionPoint { marks.steps[$0].start <= range.lowerBound } - 1
            found.formUnion(
                marks.steps[first...].prefix { $0.start < range.upperBound }.compactMap { classOfMark[$0.sum] })
        }
        return found.sorted()
    }

    private static func blend(_ a: Int, _ b: Int) -> Int {
        Int(
            truncatingIfNeeded: mix(
                UInt64(truncatingIfNeeded: a) ^ 0x9e37_79b9_7f4a_7c15,
                UInt64(truncatingIfNeeded: b) ^ 0xe703_7ed1_a0b4_28db))
    }

    private static func machines(_ versions: [Region], named: Set<PortPath>) -> [Machine] {
        var machines: [Machine] = []
        var places: [PortPath: Int] = [:]
        let groups = Set(versions.flatMap(\.namedGroups))
        for (version, region) in versions.enumerated() {
            for port in region.machines {
                let place = (version == 0 ? nil : places[port.path]) ?? machines.count
                if place == machines.count { machines.append(Machine(path: port.path)) }
                if versions.count > 1 { places[port.path] = place }
                let mark =
                    port.likeness(isNamed: named.contains(port.path), namedGroups: groups)
                    &+ (region.whole.assumptions.leased[port.path]?.count ?? 0)
                let numbers = port.addresses.map(\.address.number)
                machines[place].isChanged = machines[place].firstMark != mark || machines[place].addresses != numbers
                machines[place].firstMark = machines[place].firstMark ?? mark
                machines[place].mark &+= blend(mark, version)
                if machines[place].addresses != numbers { machines[place].addresses += numbers }
            }
        }
        return machines
    }

    /// Machines also differ by the sets that their addresses are in, and by the other machines that have the same address.
    private static func refine(_ machines: [Machine], _ stated: AddressMarks) -> [Machine] {
        var owners: [UInt128: Int] = Dictionary(minimumCapacity: machines.count)
        for machine in machines { for number in machine.addresses { owners[number, default: 0] &+= machine.mark } }
        return machines.map { machine in
            var machine = machine
            for number in machine.addresses {
                machine.mark = blend(machine.mark, stated[number] &+ (owners[number] ?? 0))
            }
            return machine
        }
    }

    private mutating func makeAddressClasses() {
        let examined = families.reduce(Addresses()) { $0.union(Addresses(all: $1)) }
        for (step, next) in zip(marks.steps, marks.steps.dropFirst()) where examined.contains(step.start) {
            let place = classOfMark[step.sum] ?? addresses.count
            if place == addresses.count { addresses.append(AddressClass()) }
            classOfMark[step.sum] = place
            addresses[place].all.insert(contentsOf: step.start..<next.start)
            for number in [step.start, step.start + 1] where number < next.start && addresses[place].samples.count < 2 {
                addresses[place].samples.append(IPAddress(number: number))
            }
        }
    }

    private mutating func makePortClasses(_ machines: [Machine], servers: [PoolMember]) {
        var classes = Array(Dictionary(grouping: machines.indices) { machines[$0].mark }.values)
        for place in classes.indices {
            // The same samples on every run.
            for rank in classes[place].indices.prefix(2) {
                let least = classes[place].indices[rank...].min {
                    machines[classes[place][$0]].path < machines[classes[place][$1]].path
                }
                classes[place].swapAt(rank, least ?? rank)
            }
        }
        classes.sort { machines[$0[0]].path < machines[$1[0]].path }
        let used = Set(addresses.flatMap(\.samples).map(\.number) + classes.flatMap { machines[$0[0]].addresses })
            .union(servers.map(\.address.number))
        for (place, members) in classes.enumerated() {
            ports.append(members.map { machines[$0].path })
            if machines[members[0]].isChanged { changed.insert(place) }
            for (rank, member) in members.enumerated()
            where rank < 2 || machines[member].addresses.contains(where: used.contains) {
                kept[machines[member].path] = place
            }
        }
    }
}

extension Port {
    /// A hash of all that decisions read of a machine's port, except its addresses.
    fileprivate func likeness(isNamed: Bool, namedGroups: Set<String>) -> Int {
        var hasher = Hasher()
        hasher.combine(path.device)
        hasher.combine(isEnabled)
        hasher.combine(vlan)
        hasher.combine(groups.isEmpty ? groups : groups.intersection(namedGroups))
        if owner == Port.attachmentOwner { hasher.combine(hostRoutes) }
        hasher.combine(security)
        hasher.combine(filters)
        hasher.combine(leadsOutside)
        for own in addresses { hasher.combine(own.length) }
        if isNamed || !allowed.isEmpty || !services.isEmpty || !published.isEmpty {
            hasher.combine(path.name)
            hasher.combine(allowed)
            hasher.combine(services)
            hasher.combine(published)
        }
        return hasher.finalize()
    }

    /// Whether the port is a cable or tunnel to other networks. Interfaces don't count: binding a port changes no answer.
    var leadsOutside: Bool { kind == .router || segment != nil || vxlan != nil || card != nil }
}
