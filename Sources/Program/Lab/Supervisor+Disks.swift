// SPDX-License-Identifier: Apache-2.0
import FoundationEssentials
import Glibc
import Linux
import Manifest
import Netlink
import Synchronization
import Topology
import Wire

/// Mishaps of hosts' disks and clocks.
extension Supervisor {
    func setClock(of hosts: [String], offset: Int64) throws {
        for host in hosts { try requireHost(host) }
        for host in hosts { try LabClock.set(offset: offset, in: directory.clock(host)) }
    }

    func change(diskOf host: String, _ change: DiskChange) throws {
        try requireHost(host)
        guard let disk = world.withLock({ $0.disks[host] }) else {
            throw LabError("the hosts of this lab share a disk", "start it with selvage lab up FILE --disks")
        }
        switch change {
        case .full: try disk.fill()
        case .hang: disk.hang()
        case .save: try copyDisk(of: host, to: directory.nodeData(host) + ".saved")
        case .rollback: try rollBack(host, disk)
        case .clone: try startClone(of: host)
        case .ok:
            try disk.mend()
            if nodeProcess(Self.clone(of: host)) != nil { killNode(Self.clone(of: host)) }
        }
    }

    /// Copies a node's files as they are at one moment, like a snapshot of its virtual machine.
    private func copyDisk(of host: String, to copy: String) throws {
        let node = nodeProcess(host)
        if let node { Self.pause(node) }
        defer { if let node { Glibc.kill(node, SIGCONT) } }
        try FileManager.default.createDirectory(atPath: copy, withIntermediateDirectories: true)
        try Self.replaceFiles(in: copy, by: directory.nodeData(host))
    }

    /// Stops a process, and waits up to a second until all its threads rest.
    private static func pause(_ process: Int32) {
        Glibc.kill(process, SIGSTOP)
        let tasks = "/proc/\(process)/task"
        func isRunning(_ task: String) -> Bool {
            (try? String(contentsOfFile: "\(tasks)/\(task)/stat", encoding: .utf8))?.contains(") T ") == false
        }
        for _ in 0..<1000 {
            guard (try? FileManager.default.contentsOfDirectory(atPath: tasks))?.contains(where: isRunning) == true
            else { return }
            usleep(1000)
        }
    }

    private func rollBack(_ host: String, _ disk: LabDisk) throws {
        let saved = directory.nodeData(host) + ".saved"
        guard access(saved, F_OK) == 0 else {
            throw LabError("\(host): its disk was never saved", "selvage lab disk \(host) save")
        }
        killNode(host)
        try disk.mend()
        try Self.replaceFiles(in: directory.nodeData(host), by: saved)
        try start(host)
    }

    /// Leaves out subdirectories, which hold only what routing daemons make at each start.
    private static func replaceFiles(in target: String, by source: String) throws {
        let files = FileManager.default
        func regularFiles(_ path: String) throws -> [String] {
            try files.contentsOfDirectory(atPath: path).filter { name in
                (try? files.attributesOfItem(atPath: "\(path)/\(name)"))?[.type] as? FileAttributeType == .typeRegular
            }
        }
        for name in try regularFiles(target) { try files.removeItem(atPath: "\(target)/\(name)") }
        for name in try regularFiles(source) {
            try files.copyItem(atPath: "\(source)/\(name)", toPath: "\(target)/\(name)")
        }
    }

    /// Host names can't contain `~`.
    private static func clone(of host: String) -> String { "\(host)~clone" }

    /// Starts a node from a copy of a host's disk, on a computer with the last address of the underlay. The clone keeps
    /// its disk, so it counts its own starts.
    private func startClone(of host: String) throws {
        try requireSwitches()
        let clone = Self.clone(of: host)
        killNode(clone)
        if world.withLock({ $0.clones[clone] }) == nil {
            guard world.withLock({ $0.clones.count }) < Self.mostClones else {
                throw LabError("a lab can clone at most \(Self.mostClones) hosts", "start a new lab")
            }
            try copyDisk(of: host, to: directory.nodeData(clone))
            try world.withLock { try addComputer(clone, beside: host, &$0) }
        }
        try world.withLock { try startNode(clone, &$0) }
    }

    /// Hosts have addresses up to .250.
    private static let mostClones = 4

    private func addComputer(_ name: String, beside host: String, _ world: inout World) throws {
        guard let original = world.manifest?.topology.hosts[host]?.tunnelAddresses["default"]?.v4 else {
            throw LabError("\(host): has no IPv4 address", "clone another host")
        }
        let address = IPv4Address(bits: original.bits & ~0xff | UInt32(254 - world.clones.count))
        let namespace = try NetworkNamespace.create(at: directory.hostNamespace(name))
        try plug(namespace, cable: Self.cableName(name, 0), zone: 0, address: IPAddress(address), mtu: 1500)
        world.clones[name] = namespace
    }
}
