// SPDX-License-Identifier: Apache-2.0

/// Something that an operator should mend. It lasts as long as its cause.
package struct Alarm: Hashable, Sendable {
    /// What an alarm is about. Programs read the raw values, so they never change.
    package enum Kind: String, Sendable, CaseIterable {
        // Agreement.
        case leader
        case reserve
        case lagging
        case rollback
        case clone
        case stopped
        case digest
        case introduction
        case address
        case oldFormat = "old-format"
        // Disks.
        case disk
        case unwritable
        case slowDisk = "slow-disk"
        case snapshot
        // Certificates and secrets.
        case clock
        case certificates
        case authority
        case secrets
        case removedAuthority = "removed-authority"
        case removedPasswords = "removed-passwords"
        // The node and its host.
        case crash
        case stall
        case job
        case host
        case datapath
        case legs
        case outside
        case published
        case firewall
        case collector
        case lostPort = "lost-port"
        case hostBridge = "host-bridge"
        case translatedSources = "translated-sources"
        // Packets.
        case capacity
        case tunnels
        case keys
        case encryption
        case expectation
        case trial
        case datagrams
        case uplinks
        case bgp
        case withdrawn
        case segment
        case services
        case vxlan
        case evpn
        case ports
        case duplicateAddress = "duplicate-address"
        case pool
        case vip
        case monitors
        case monitorPorts = "monitor-ports"
        case records
        // OpenStack.
        case neutron
        case metadata
        // Kubernetes.
        case kubernetes
        case kubernetesNode = "kubernetes-node"

        /// Whether `cluster status` shows it too, and ends with 1. That excludes what is normal while a host is maintained,
        /// what concerns only one host's speed or past, and what is a tenant's matter.
        package var isClusterAlarm: Bool {
            switch self {
            case .leader, .reserve, .tunnels, .keys, .withdrawn, .segment, .pool, .published, .expectation, .trial,
                .metadata, .hostBridge, .snapshot, .crash, .stall, .datapath, .capacity, .duplicateAddress, .bgp:
                false
            default: true
            }
        }
    }

    package var kind: Kind
    /// Tells alarms of one kind apart: a host, a port, a pool. Empty if there can be only one.
    package var subject: String
    package var cause: String
    package var remedy: String
    /// Hosts whose failure fully explains the alarm. `selvage status` lists the alarm as an effect of that failure.
    package var downHosts: [String]

    package init(_ kind: Kind, about subject: String = "", _ cause: String, remedy: String, downHosts: [String] = []) {
        self.kind = kind
        self.subject = subject
        self.cause = cause
        self.remedy = remedy
        self.downHosts = downHosts
    }

    package var text: String { "\(cause): \(remedy)" }
}
