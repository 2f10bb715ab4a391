// SPDX-License-Identifier: Apache-2.0

/// Judges what each host has by itself: disk, certificate, kernel, addresses, ports and interfaces.
extension Judge {
    mutating func judgeHosts() {
        for host in hosts {
            let found =
                Self.disk(of: host) + Self.certificate(of: host) + Self.filters(of: host) + Self.addresses(of: host)
                + Self.kernelFeatures(of: host)
                + (host.takenPorts ?? []).compactMap { Self.finding(of: $0, on: host) }
                + host.interfaces.compactMap { Self.finding(of: $0, on: host.name) }
            for finding in found { add(finding) }
            if host.losesRoutesToNetworkd == true {
                add(
                    Finding(
                        .warning, .programs, on: host.name, "systemd-networkd on \(host.name)",
                        "it may remove the underlay's BGP routes whenever it restarts",
                        remedy: "on \(host.name): set ManageForeignRoutes=no in /etc/systemd/networkd.conf"))
            }
            for conflict in host.conflicts ?? [] {
                add(
                    Finding(
                        .warning, .programs, on: host.name,
                        "firewall of \(host.name)", conflict.cause,
                        remedy: "on \(host.name): \(conflict.remedy)"))
            }
        }
        let plain = hosts.filter { $0.kernel?.hasOpenVSwitch == false }.map(\.name)
        if let first = plain.first {
            add(
                Finding(
                    .warning, .kernel, on: first, "kernel of \(Self.list(plain))",
                    "the openvswitch module isn't loaded, so packets use the userspace datapath",
                    remedy: "modprobe openvswitch and restart the node, or keep this datapath: --datapath userspace"))
        }
        summarizeHosts()
    }

    private static func disk(of host: HostFacts) -> [Finding] {
        guard let disk = host.disk else { return [] }
        func finding(_ severity: Finding.Severity, _ reason: String, _ remedy: String) -> [Finding] {
            [Finding(severity, .disk, on: host.name, "disk of \(host.name) at \(disk.path)", reason, remedy: remedy)]
        }
        let room = "free up space on \(host.name): df -h \(disk.path); df -i \(disk.path)"
        let faster = "see what else uses it on \(host.name) (iostat -x 1), or move the directory to a faster disk"
        if disk.isHanging {
            return finding(
                .problem, "a write took more than \(DoctorLimits.diskSeconds) s", "on \(host.name): dmesg -T")
        }
        if let free = disk.freeBytes, free < DoctorLimits.fullDiskBytes {
            return finding(.problem, "only \(free >> 20) MB are free, too little to accept changes", room)
        }
        if let files = disk.freeFiles, files < DoctorLimits.fewFiles {
            return finding(.problem, "only \(files) inodes are free", room)
        }
        if let failure = disk.failure {
            return disk.lacksRights
                ? finding(.unchecked, failure, "sudo selvage doctor")
                : finding(.problem, failure, "on \(host.name): findmnt -T \(disk.path); dmesg -T")
        }
        var found: [Finding] = []
        if let time = disk.syncMilliseconds, time >= DoctorLimits.slowSyncMilliseconds {
            found += finding(
                time >= DoctorLimits.uselessSyncMilliseconds ? .problem : .warning,
                "fsync takes \(whole(time)) ms, and each change waits for it", faster)
        }
        if let free = disk.freeBytes, free < DoctorLimits.lowDiskBytes {
            found += finding(.warning, "only \(free >> 20) MB are free", room)
        }
        return found
    }

    private static func certificate(of host: HostFacts) -> [Finding] {
        guard let certificate = host.certificate else { return [] }
        func finding(_ severity: Finding.Severity, _ thing: String, _ reason: String, _ remedy: String) -> Finding {
            Finding(severity, .certificate, on: host.name, thing, reason, remedy: remedy)
        }
        let thing = "certificate of \(host.name)"
        let restore = "restore node.crt, node.key and authorities.pem, or selvage cluster remove \(host.name) and join"
        if let failure = certificate.failure { return [finding(.problem, thing, failure, restore)] }
        guard let authorityEnd = certificate.authorityEndSeconds else {
            return [finding(.problem, thing, "it isn't signed by a CA that the node trusts", restore)]
        }
        var found: [Finding] = []
        if case let left = Double(certificate.endSeconds) - Double(host.clockSeconds), left <= 0 {
            let reason = "it expired \(duration(left)) ago by the clock of \(host.name)"
            found.append(
                host.stage == .running
                    ? finding(.problem, thing, reason, "check the clock and that a voter is up: selvage cluster status")
                    : finding(.warning, thing, reason, "check the clock, then start the node to renew the certificate"))
        }
        if case let left = Double(authorityEnd) - Double(host.clockSeconds), left < DoctorLimits.authoritySeconds {
            found.append(
                finding(
                    left <= 0 ? .problem : .warning, "certificate authority of \(host.name)",
                    left <= 0 ? "it expired \(duration(left)) ago" : "it expires in \(duration(left))",
                    "check the clock, then: selvage cluster certs --rotate"))
        }
        return found
    }

    private static func filters(of host: HostFacts) -> [Finding] {
        guard let kernel = host.kernel, let failure = kernel.filterFailure else { return [] }
        return [
            Finding(
                kernel.lacksRights ? .unchecked : .problem, .kernel, on: host.name,
                "tc filters that isolate \(host.name) from workloads", failure,
                remedy: kernel.lacksRights
                    ? "sudo selvage doctor" : "on \(host.name): modprobe -a sch_ingress cls_bpf cls_flower")
        ]
    }

    private static func kernelFeatures(of host: HostFacts) -> [Finding] {
        func finding(_ reason: String, _ remedy: String) -> Finding {
            Finding(.warning, .kernel, on: host.name, "kernel of \(host.name)", reason, remedy: remedy)
        }
        var found = (host.kernel?.missingModules ?? []).map { name in
            finding(
                "it can't load \(name), which the kernel datapath needs for full speed",
                "on \(host.name): modprobe \(name), and check /etc/modprobe.d")
        }
        if host.kernel?.hasConntrackZones == false {
            found.append(
                finding(
                    "it lacks CONFIG_NF_CONNTRACK_ZONES, so only one port can use the fast path",
                    "install another kernel, or start the node with --datapath userspace"))
        }
        return found
    }

    /// Only a warning, because hosts behind NAT lack their address too.
    private static func addresses(of host: HostFacts) -> [Finding] {
        (host.missingAddresses ?? []).map { address in
            Finding(
                .warning, .address, on: host.name, "address \(address) of \(host.name)",
                "it isn't assigned to any interface",
                remedy: """
                    unless the host is behind NAT, assign it with ip address add, \
                    or see selvage cluster renumber --help
                    """)
        }
    }

    private static func finding(of taken: TakenPort, on host: HostFacts) -> Finding? {
        // A stopped node leaves its stand-in or its tunnel interface, and a node that hangs keeps all its ports.
        let isOwn = taken.program?.hasPrefix("selvage") ?? taken.interfaces.contains(InterfaceFacts.vxlan)
        if isOwn, host.stage != .new { return nil }
        var holder = "another program"
        var remedy = "find it with ss -lnp\(taken.isTCP ? "t" : "u") sport = :\(taken.port), and stop it"
        if let program = taken.program, let process = taken.processID {
            holder = "\(program) (process \(process))"
            remedy = "stop it; systemctl status \(process) names its service"
        } else if !taken.interfaces.isEmpty {
            holder = "a VXLAN interface (\(list(taken.interfaces)))"
            remedy = "find it with ip -d link show type vxlan, and remove it"
        }
        switch taken.use {
        case .tunnels: remedy += ". Or set tunnel: gre in the manifest"
        case .peers where host.stage == .new: remedy += ". Or give init or join another --peer-port"
        case .api where host.stage == .new: remedy += ". Or give init or join another --api-port"
        case .peers, .api: break
        }
        return Finding(
            .problem, .programs, on: host.name, "\(taken.isTCP ? "TCP" : "UDP") \(taken.port) of \(host.name)",
            "\(holder) is using this port", remedy: remedy)
    }

    private static func finding(of interface: InterfaceFacts, on host: String) -> Finding? {
        let name = interface.name
        func finding(_ severity: Finding.Severity, _ reason: String, _ remedy: String) -> Finding {
            Finding(severity, .programs, on: host, "interface \(name) of \(host)", reason, remedy: remedy)
        }
        if let kind = InterfaceFacts.ownKinds[name], kind != interface.kind {
            return finding(
                .problem, "another program created it, but the kernel datapath needs this name",
                "on \(host): ip link set \(name) down name OTHER")
        }
        guard let port = interface.port else { return nil }
        if let master = interface.master {
            return finding(
                .problem, "it is bound to \(port), but also belongs to \(master)",
                "on \(host): ip link set \(name) nomaster")
        }
        if interface.addresses.isEmpty { return nil }
        return finding(
            .warning, "it is bound to \(port), so the host can't use \(list(interface.addresses)) on it",
            "take it out of the host's network configuration; on \(host): ip address flush dev \(name)")
    }

    private mutating func summarizeHosts() {
        let disks = hosts.compactMap(\.disk)
        if let free = disks.compactMap(\.freeBytes).min(), let time = disks.compactMap(\.syncMilliseconds).max() {
            summaries[.disk] =
                "disks have \(free >> 20) MB free or more, and fsync takes \(max(1, Self.whole(time))) ms or less"
        }
        let lives = hosts.compactMap { host in
            host.certificate.map { Double($0.endSeconds) - Double(host.clockSeconds) }
        }
        summaries[.certificate] = lives.min().map { "certificates are valid for \(Self.duration($0)) or more" }
        if hosts.contains(where: { $0.kernel?.lacksRights == false }) {
            summaries[.kernel] = "kernels have the required modules"
        }
        if hosts.contains(where: { $0.missingAddresses != nil }) { summaries[.address] = "host addresses are assigned" }
        if hosts.contains(where: { $0.takenPorts != nil }) {
            summaries[.programs] = "no other program uses Selvage's ports or interfaces"
        }
    }
}
