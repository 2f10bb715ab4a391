// SPDX-License-Identifier: Apache-2.0
import Store

extension Alarm.Kind {
    /// The Markdown for docs/reference/alarms.md. The switch has no default, so every new kind needs a description.
    var documentation: String {
        switch self {
        case .leader:
            """
            * **Cause:** The node has had no Raft leader for 5 seconds, or was removed from the cluster.
            * **Impact:** The host keeps forwarding, but receives no configuration changes. Commands run with \
            `--stale` can still read its possibly outdated configuration. Without a leader, `selvage cluster status` \
            exits with status 5.
            * **Action:** Start the voting nodes that the alarm names, or open TCP port 7420. If a majority is \
            permanently lost, [recover](../how-to/backup.md#recover-from-a-lost-majority). On a removed node, empty \
            the data directory and join again.
            """
        case .reserve:
            """
            * **Cause:** In a cluster of three or more Raft voters, a voter is down, unreachable or failing to store \
            changes. The `lagging` alarm describes the last case.
            * **Impact:** The cluster [tolerates fewer failures](../concepts/guarantees.md). The other hosts \
            keep working.
            * **Action:** Start or repair the voter, or open TCP port 7420. If the voter is permanently lost, run \
            `selvage cluster remove`.
            """
        case .lagging:
            """
            * **Cause:** A node responds to the Raft leader, but has a disk problem, has stored none of the pending \
            changes for 5 seconds, or receives no large packets (an MTU below 1280). The leader reports the alarm to \
            all nodes.
            * **Impact:** The node may use an outdated topology, and doesn't count as healthy when Selvage calculates \
            how many voters can fail.
            * **Action:** Check its disk and the path MTU with `selvage status --host NAME` and `selvage doctor`.
            """
        case .rollback:
            """
            * **Cause:** The node has lost changes that it acknowledged: its disk was restored from a copy, or its \
            Raft log (`log.db`) or state database (`state.db`) is [damaged or missing](../how-to/backup.md#disk-failures).
            * **Impact:** The node stays out of elections until it has caught up or reached all other voters, and may \
            restart itself once. A sole voter with a damaged log loses the changes that weren't yet in `state.db`, and \
            shows the alarm for an hour.
            * **Action:** Start the other voters and wait. If the other voters are \
            permanently lost, run `selvage cluster recover` on the node with the longest log. On a sole voter, check \
            the disk and apply your manifests again.
            """
        case .oldFormat:
            """
            * **Cause:** The cluster's data is in the format of a release before 0.7.0, and isn't migrated yet. A voter \
            migrates the data as soon as every node has started with version 0.7.0 or later. The voter first saves \
            `snapshots/before-migration.snap` in its data directory.
            * **Impact:** Hosts keep forwarding, but nodes refuse connections from versions before 0.7.0. Changes that need a \
            newer format are refused, which can include `selvage apply` and new containers. Changes of Kubernetes resources, \
            including network policies, take effect only after the migration.
            * **Action:** [Install the new version](../how-to/upgrade-old-cluster.md) on the hosts that the alarm names, \
            and start their nodes. If a node is permanently lost, run `selvage cluster remove`. If the snapshot can't be saved, free some \
            space, or migrate without a snapshot by running `selvage cluster upgrade`.
            """
        case .clone:
            """
            * **Cause:** Another host runs a node with the same ID, usually after a disk was cloned. The cluster \
            treats the node at the address registered for that ID as the original, and the other node as a copy. The \
            alarm appears on the copy.
            * **Impact:** The cluster rejects the copy.
            * **Action:** Run `systemctl disable --now selvage` on the copy. Don't \
            [register the copy's address](../how-to/renumbering.md) with `selvage cluster renumber` while the original \
            is off. The cluster would assume that the original has moved, and accept the copy in its place.
            """
        case .stopped:
            """
            * **Cause:** A disk sync fails, the node can't apply a log entry or snapshot, or its Raft log contradicts \
            the cluster's.
            * **Impact:** The node stops taking part in consensus, and refuses remote API clients. The host keeps \
            forwarding.
            * **Action:** Check the disk with `dmesg`, or upgrade the node if the leader runs a newer version. Then \
            run `systemctl restart selvage`. If the logs conflict, remove the node, empty its data directory and join \
            again.
            """
        case .digest:
            """
            * **Cause:** A node's copy of the cluster state differs from the Raft leader's at the same log entry. The \
            leader compares digests every 10 seconds.
            * **Impact:** Hosts may apply different configurations. The alarm names the nodes that differ from the \
            leader, but the corrupt copy can also be the leader's.
            * **Action:** If the alarm lists every running follower, the leader is probably corrupt. If it lists \
            only a minority of the running nodes, those nodes probably are. With only two nodes, compare each node's \
            `selvage export` with your manifests. Remove the corrupt node with `selvage cluster remove`, empty its \
            data directory and join again.
            """
        case .introduction:
            """
            * **Cause:** The cluster rejects an update of this node's entry in the list of cluster members.
            * **Impact:** The cluster has an outdated record of the node's software version, certificate or restart \
            count.
            * **Action:** Follow the remedy in the alarm's message. The node retries every 30 seconds.
            """
        case .address:
            """
            * **Cause:** The host lost its IP address for cluster or tunnel traffic at least 2 seconds ago, or it \
            connects from a new address that the cluster can't register automatically. The alarm also appears if you \
            gave the node a new address with `selvage cluster renumber`, but the cluster can't record it. For example, \
            the Raft leader can't reach the node, or another node already has that address.
            * **Impact:** The host may be isolated. Its workloads still reach each other, and traffic between the \
            other hosts continues.
            * **Action:** If only one host changed its address, allow 30 seconds for the automatic update. If that \
            fails or several hosts moved, stop the node on each moved host. There, \
            [register the new addresses](../how-to/renumbering.md) of all moved hosts with `selvage cluster renumber`, \
            then start the node. Alternatively, restore the old addresses. If the Raft leader can't reach the node, \
            start the other nodes and check the firewalls.
            """
        case .disk:
            """
            * **Cause:** Less than 64 MiB is free in the data directory. The node checks every 2 seconds.
            * **Impact:** Writes may soon fail, which raises the `unwritable` alarm. Until then, the node keeps \
            storing changes, because its Raft log has preallocated space. It therefore still counts as healthy when \
            Selvage calculates how many voters can fail.
            * **Action:** Free some disk space.
            """
        case .unwritable:
            """
            * **Cause:** Writes to the data directory fail because the disk is full, out of inodes or read-only.
            * **Impact:** The host applies the cluster's changes only in memory, and rejects changes from \
            its API clients. If the node is the Raft leader, it transfers leadership, provided that the other voters \
            form a quorum. If the alarm names `journal`, connection tracking state isn't saved for a restart.
            * **Action:** Free space or inodes, or remount the disk read-write. The node resumes automatically.
            """
        case .slowDisk:
            """
            * **Cause:** A write to the Raft log or the state database takes more than 3 seconds.
            * **Impact:** The node waits for the write. It keeps forwarding, and a hung disk sync doesn't prevent a \
            restart. If the node is the Raft leader, it transfers leadership, provided that the other voters form a \
            quorum.
            * **Action:** Check the disk with `dmesg` and `iostat`. The node resumes automatically.
            """
        case .snapshot:
            """
            * **Cause:** A voter can't write its [daily snapshot](../how-to/backup.md) of the cluster state, or the \
            snapshot would leave less than 128 MiB free.
            * **Impact:** The voter keeps its older snapshots, which lack the latest changes.
            * **Action:** Free some space, or disable snapshots with `--keep-snapshots 0`. The node retries every \
            minute.
            """
        case .clock:
            """
            * **Cause:** The clocks of two hosts differ by more than 30 seconds, or a clock is set before 2025. \
            If all clocks agree on a wrong time in 2025 or later, Selvage can't detect the error.
            * **Impact:** Forwarding and changes continue. With three or more hosts, the cluster uses the majority's \
            time, so it tolerates one wrong clock. With fewer hosts or more wrong clocks, access keys, tokens and \
            certificates may expire early or late.
            * **Action:** Correct the clock, and enable NTP with `timedatectl set-ntp true`.
            """
        case .certificates:
            """
            * **Cause:** A node certificate has less than one sixth of its lifetime left (15 of 90 days), usually \
            because the node is off.
            * **Impact:** Forwarding continues. [Certificates](../how-to/certificates.md) renew within seconds of a \
            node's return, even after they have expired.
            * **Action:** Start the named nodes and a majority of the voters, then check `selvage status` there.
            """
        case .authority:
            """
            * **Cause:** The cluster's CA expires within 30 days or has expired, or clients still use certificates \
            from the old CA during a [rotation](../how-to/certificates.md).
            * **Impact:** After expiry, API clients are rejected and no host can join. Forwarding, changes and local \
            commands keep working.
            * **Action:** Check the clocks, then run `selvage cluster certs --rotate` on a voter. If the CA expired \
            during an unfinished rotation, start or remove the nodes that are down, and then run that command with \
            `--grace-days 0` to retire the old CA without a grace period. Renew client certificates with \
            `selvage cluster certs create NAME`.
            """
        case .secrets:
            """
            * **Cause:** This version of Selvage never raises this alarm. Its name appears only as a metric label, \
            with the value 0.
            * **Impact:** None.
            * **Action:** To detect exposed or missing secrets, monitor the `removed-authority`, `removed-passwords` \
            and `datagrams` alarms instead.
            """
        case .removedAuthority:
            """
            * **Cause:** A removed node had the private key of a CA that is still trusted. This is assumed for any \
            node that was removed before the upgrade to 0.4 was finished.
            * **Impact:** Anyone with that node's disk can issue certificates that the cluster accepts.
            * **Action:** Run `selvage cluster certs --rotate --grace-days 0`. The \
            [rotation](../how-to/certificates.md) finishes when all nodes are up or removed.
            """
        case .removedPasswords:
            """
            * **Cause:** BGP passwords that a removed node knew are still in use. The alarm doesn't cover nodes that \
            were removed before the upgrade to 0.4 was finished.
            * **Impact:** Anyone with that node's disk can read the passwords.
            * **Action:** Set new passwords on the BGP peers and in the manifest, then run `selvage apply`.
            """
        case .crash:
            """
            * **Cause:** The node process crashed within the last 24 hours. The alarm counts all its crashes on this \
            host.
            * **Impact:** Until the node had restarted, the host accepted no new flows. With the userspace datapath, it \
            forwarded nothing.
            * **Action:** [Report the crash](../how-to/troubleshooting.md#a-node-crashes). To clear the alarm, delete the \
            file `crashes` in the node's data directory. The metric then starts from 0 at the node's next start.
            """
        case .stall:
            """
            * **Cause:** The node's packet thread was stalled for a total of 2 seconds within a minute. Only stalls of \
            more than 0.2 seconds count. The alarm clears after a minute without one.
            * **Impact:** New flows are delayed, and with the userspace datapath, all packets. Other hosts may briefly \
            [suspect this host](../concepts/guarantees.md#busy-and-silent-hosts).
            * **Action:** Check the host for CPU overload and swapping, and the node's service or pod for a CPU limit. \
            If the host is a VM, check whether it is paused for snapshots, or loses CPU time to other VMs.
            """
        case .job:
            """
            * **Cause:** A background [controller](../how-to/monitoring.md) (a reconciliation loop in the node) fails \
            four times in a row, or one pass exceeds its timeout (2 minutes for most controllers, otherwise 6 seconds \
            to 1 hour).
            * **Impact:** The work of the named controller is delayed. The rest of the node keeps running.
            * **Action:** Fix the reported error; the node keeps retrying. If the controller is stuck, check the disk, \
            then run `systemctl restart selvage`.
            """
        case .host:
            """
            * **Cause:** Another program changed or removed Selvage's datapath, interfaces, filters or rules. The \
            alarm also appears if Selvage's `netdev` tables were saved into the nftables ruleset that the host loads \
            at boot, for example with `nft list ruleset`.
            * **Impact:** The node normally reverts the other program's changes within a second, and shows the alarm \
            for an hour. Saved `netdev` tables name interfaces that don't exist at boot, so the whole ruleset may fail \
            to load, leaving the host without a firewall.
            * **Action:** Configure the other program to ignore [Selvage's objects](../concepts/host-networking.md). \
            Remove saved tables with the command in the alarm's message.
            """
        case .capacity:
            """
            * **Cause:** In the last five minutes, this host has refused a tenant's connection, lease, route or other flow \
            state, because of a [tenant quota](manifest.md#tenant-quotas) or a [full table or queue](limits.md#per-host-limits). \
            The alarm names the tenant and the limit.
            * **Impact:** Existing connections stay open. A `selvage trace` from a port on this host shows the limit. \
            A full flow table drops nothing, but slows the tenant's new traffic down. At the limit of resolved names, \
            lookups that would open new addresses fail with SERVFAIL.
            * **Action:** Raise the quota that the alarm names, or find the source of the load with `selvage observe`. \
            For resolved names, shorten `timeouts.domains` or narrow the wildcards in `domains`.
            """
        case .datapath:
            """
            * **Cause:** The kernel has `openvswitch`, but can't load another module that the kernel datapath needs. \
            The alarm names the module.
            * **Impact:** Without `nf_conntrack_netlink`, tracked connections take the slow \
            path. Without `vxlan`, `ip_gre` or `cls_flower`, the node switches to the userspace datapath. If you \
            started it with `--datapath kernel`, the host's tunnels don't work instead.
            * **Action:** Install the module or allow it in `/etc/modprobe.d`, then run `systemctl restart selvage`. \
            Alternatively, start the node with `--datapath userspace`.
            """
        case .legs:
            """
            * **Cause:** The node can't set up a host attachment, the interface that connects the host itself to a \
            virtual network. For example, the attachment's subnet or route overlaps a network that the host uses, or \
            the route has no gateway. The alarm also appears when the node can't configure the host's networking at \
            all, for example because `nft` hangs.
            * **Impact:** The attachment or route is unavailable. If the node can't configure the host at all, it \
            stops updating host attachments, SNAT for workloads and port forwarding.
            * **Action:** Choose another subnet or route, fix the reported error, or find the program that blocks \
            nftables.
            """
        case .outside:
            """
            * **Cause:** Workloads can't reach external networks through SNAT on their host \
            ([host egress](../how-to/internet-access.md)) or through a NIC shared with the host. The possible reasons \
            are a missing default route, a missing NIC, a kernel that can't share NICs, a routing problem found by the \
            node's probes, or too many connections from one router's workloads.
            * **Impact:** Workloads can't open external connections through this host. Overlay traffic continues.
            * **Action:** Fix the host's routes or interfaces. Shared NICs need Linux 5.16 or later. For too many \
            connections, find the workload with `conntrack -L`, or raise `net.netfilter.nf_conntrack_max`.
            """
        case .published:
            """
            * **Cause:** A [published port](../how-to/internet-access.md) (a host port forwarded to a workload) \
            conflicts with another published port, or with a port that Selvage or another server on the host already \
            uses. The alarm also appears if the target workload is missing or has no usable address or route, or if no \
            host has the address on which the port is published.
            * **Impact:** That port isn't forwarded. Other ports and the host's own server keep working.
            * **Action:** Publish another port or address, start the workload, or link its bridge to the router.
            """
        case .firewall:
            """
            * **Cause:** The host's firewall drops the node's probe packets. These probes test two paths: outbound \
            from workloads through SNAT (host egress), and inbound to workloads through port forwarding. Probes run \
            periodically, and after each change to nftables, routing rules or interfaces.
            * **Impact:** The firewall drops the corresponding workload traffic too. Overlay traffic continues.
            * **Action:** Run the commands in the alarm's message, and add them to your saved rules. If the drop is \
            intended, put `selvage-intended` in the rule's comment.
            """
        case .lostPort:
            """
            * **Cause:** A workload started while its host had no quorum, and the majority moved or deleted its port.
            * **Impact:** The workload is disconnected. It may also be running on another host.
            * **Action:** Stop the workload, or restart it to get a new port.
            """
        case .collector:
            """
            * **Cause:** A container's interface is gone, and the node can't release the virtual network port that the \
            container used.
            * **Impact:** The port and its addresses stay allocated.
            * **Action:** Fix the reported error, and delete the port with `selvage delete port`.
            """
        case .hostBridge:
            """
            * **Cause:** A Linux bridge through which a hypervisor connects its guests to Selvage (a \
            [host bridge](../how-to/host-bridges.md)) can't be created, is already used by the host, or contains an \
            interface that doesn't belong to a guest. The alarm also appears when a guest can't be identified, has the \
            same identity as another guest, or has a port that can't be created, connected or released.
            * **Impact:** The named bridge or guest has no connectivity, or a stale port remains.
            * **Action:** Depending on the message, choose an unused bridge name, remove the interface, load the \
            kernel modules, repair the hypervisor's service, or give each guest its own UUID.
            """
        case .translatedSources:
            """
            * **Cause:** The node can't save the public tunnel addresses that it has learned for \
            [hosts behind NAT](../how-to/underlay.md).
            * **Impact:** The node has to learn these addresses again after a restart.
            * **Action:** Check the disk of the data directory.
            """
        case .tunnels:
            """
            * **Cause:** A tunnel to another host has been down in either direction for 5 seconds, the remote node has \
            been stopped for as long, or the tunnel has passed small probes but lost full-size probes for 6 seconds. \
            Or this host's route to another host has a smaller MTU than the tunnel zone.
            * **Impact:** Traffic to that host fails unless a tunnel over another NIC works. Load balancers use \
            backends on other hosts. If the remote host is up but its node is stopped, new connections to its \
            workloads may fail. If only full-size probes are lost, the MTU is too low, and small packets still pass. \
            If a route's MTU is too small, large packets depend on path MTU discovery.
            * **Action:** Start the host and its node, or repair the [underlay](../how-to/underlay.md). If the message \
            says that the remote node responds, a firewall may be blocking the tunnel: open UDP port 4789 (VXLAN), IP \
            protocol 47 (GRE) or UDP port 7422 (encryption). If large packets are lost, raise the underlay MTU or \
            lower the tunnel zone's `mtu`. If the host has moved, \
            [register its new address](../how-to/renumbering.md).
            """
        case .keys:
            """
            * **Cause:** The key exchange for an [encrypted tunnel](../how-to/encryption.md) has failed for 2 seconds, \
            and the key is missing (as after a boot) or overdue for replacement.
            * **Impact:** Without a key, that tunnel passes no traffic. An overdue key stays in use.
            * **Action:** Make sure that both nodes run and reach each other on TCP port 7420. `selvage doctor` tests \
            this.
            """
        case .encryption:
            """
            * **Cause:** Switching [encryption](../how-to/encryption.md) on or off for a tunnel zone (a group of hosts \
            connected by tunnels) has waited more than 5 seconds for a host. The leader raises this alarm.
            * **Impact:** The existing tunnels keep working, but hosts may send or accept unencrypted packets.
            * **Action:** Start the host that the message names. If the message names a blocked port, open that port \
            in the firewall. The rollout then resumes.
            """
        case .expectation:
            """
            * **Cause:** An [expectation](../how-to/reachability.md) (a stored assertion that certain traffic is \
            allowed or blocked) is violated, possibly because a host is down. The alarm also appears if an expectation \
            is undecided: Selvage can neither prove nor disprove it. Up to four expectations are reported per tenant.
            * **Impact:** Reachability differs from what was declared. While an expectation is undecided, Selvage may \
            accept a configuration change that violates it.
            * **Action:** Restore the host, or check rules, routes and pool members; `selvage history --all` lists \
            changes. If the expectation is undecided, narrow it to fewer virtual ports so that there is less to \
            analyze, or remove it.
            """
        case .trial:
            """
            * **Cause:** A configuration change made with `--confirm` should roll back automatically because it wasn't \
            confirmed in time, but the Raft leader can't roll it back.
            * **Impact:** The [unconfirmed change](../how-to/changes.md#history-and-undo) stays in effect. The leader retries every 2 \
            to 30 seconds.
            * **Action:** Undo the later changes that conflict with it, or keep it with `selvage confirm REVISION`.
            """
        case .datagrams:
            """
            * **Cause:** Connection tracking state can't be replicated to or from another node over UDP for several \
            seconds, because the port is blocked or a node lacks the key that encrypts this replication.
            * **Impact:** Replication falls back to TLS. If that fails too, connections through security groups and \
            NAT may fail.
            * **Action:** Open UDP and TCP port 7420 in both directions. To receive the key, a node needs contact with \
            the Raft leader and a writable disk.
            """
        case .uplinks:
            """
            * **Cause:** The node can't start the routing daemon of an [uplink](../how-to/bgp.md) (a router port with \
            BGP peers).
            * **Impact:** The uplink has no BGP sessions, so it neither advertises nor learns routes.
            * **Action:** Run `selvage bgp status`, and fix the reported error.
            """
        case .duplicateAddress:
            """
            * **Cause:** A port, a router or a DHCP reservation has an address that DHCP has leased to another workload.
            * **Impact:** Traffic for that address, including published ports, may reach the wrong workload.
            * **Action:** Choose another address, or renew the lease in the workload, which then gets a new address.
            """
        case .bgp:
            """
            * **Cause:** A BGP session of an [uplink](../how-to/bgp.md) or a routed underlay has been down for 7 seconds.
            * **Impact:** No routes are exchanged with that peer. Other sessions take its traffic, if there are any.
            * **Action:** `selvage bgp status` shows the last error. Check the link, and the peer's address, AS \
            number and password.
            """
        case .withdrawn:
            """
            * **Cause:** A host with an [uplink](../how-to/bgp.md) (a router port with BGP peers) has lost all its \
            tunnels or can't reach the Raft leader, and another host is also a gateway for the same router.
            * **Impact:** The uplink withdraws its routes, so other uplinks take its traffic. If no other gateway \
            is known to work, an [eligible uplink](../how-to/bgp.md#last-resort-routes) advertises its routes \
            again after 2 seconds, with a lower preference.
            * **Action:** Check `selvage bgp status`, `selvage tunnels` and `selvage cluster status`. Repair the \
            network, allow tunnel traffic and TCP port 7420 through the firewall, or start the other hosts.
            """
        case .segment:
            """
            * **Cause:** Several hosts are L2 gateways to one physical network (an \
            [Ethernet segment](../how-to/l2-gateway.md)). Selvage chooses one gateway to forward traffic from virtual \
            routers to that network. If the underlay is partitioned, it chooses a gateway on the larger side. This \
            host has lost its tunnel to the chosen gateway.
            * **Impact:** Workloads on this host's side of the partition can't reach the physical network through \
            routers. Each side still bridges its own workloads to that network.
            * **Action:** Repair the tunnel to the named host.
            """
        case .services:
            """
            * **Cause:** The interface of a [service function](../how-to/service-chaining.md) (such as an inline \
            firewall) or of a [redundant L2 gateway](../how-to/l2-gateway.md) port on this host is missing, down or \
            otherwise unusable.
            * **Impact:** The port is marked down and passes no traffic.
            * **Action:** Check the named interface and its physical link.
            """
        case .vxlan:
            """
            * **Cause:** The node can't set up the kernel interface of a [VXLAN port](../how-to/vxlan-evpn.md).
            * **Impact:** The port exchanges no traffic with its remote VTEPs.
            * **Action:** Fix the reported error. The node keeps retrying.
            """
        case .evpn:
            """
            * **Cause:** The node can't start [EVPN](../how-to/vxlan-evpn.md) on this host.
            * **Impact:** The host's EVPN ports neither advertise nor learn routes.
            * **Action:** Run `selvage bgp status`, and fix the reported error.
            """
        case .ports:
            """
            * **Cause:** Hosts share a router's SNAT address by leasing ranges of its source ports. This host needs \
            more source ports, but all ranges are already leased.
            * **Impact:** New connections that need SNAT may fail. Existing connections keep their ports.
            * **Action:** Give the SNAT rule more addresses or a wider port range.
            """
        case .pool:
            """
            * **Cause:** A [load balancer](../how-to/load-balancing.md) has no usable backend (pool member) in its \
            VIP's address family: members are missing, draining, administratively down, at weight 0, failing health \
            checks, on ports that are down or on unreachable hosts. The alarm covers all VIPs and a router's published \
            ports, but not a Kubernetes Service without endpoints. It also reports two frontends with the same address \
            and port, of which only one gets the connections. And it \
            appears when automatic member selection reaches a limit: 1024 members per pool or 16,384 per tenant.
            * **Impact:** New connections are refused. BGP uplinks with `each` in their `announce` list withdraw the \
            VIP's individual route. At a member limit, additional workloads receive no connections.
            * **Action:** Run `selvage member POOL`, then add, enable or repair a member. At a member limit, select \
            fewer workloads.
            """
        case .vip:
            """
            * **Cause:** The host can't [announce a VIP](../how-to/load-balancing.md#external-vips) on its LAN or through BGP, or a \
            BGP session configured in `hostBgp` is down. The alarm also appears if the host can't listen on a health \
            port. External load balancers query that port to learn whether the host serves a VIP. A host is limited to \
            4096 announced addresses and 1024 health ports.
            * **Impact:** That address or health port may be unreachable on this host. Other hosts and VIPs keep \
            working.
            * **Action:** If a session is down, check `selvage bgp status`. If the health port is in use, free it or \
            change `healthPort`. At the address limit, let VIPs share addresses. If the host already runs BGP for a \
            routed underlay, it can't also use `hostBgp`: announce the VIP only from other hosts.
            """
        case .monitors:
            """
            * **Cause:** The node can't start the [health checks](../how-to/load-balancing.md) for the load balancer \
            pools of a router.
            * **Impact:** This host doesn't detect failures or recoveries of those pool members.
            * **Action:** Fix the reported error. The node keeps retrying.
            """
        case .monitorPorts:
            """
            * **Cause:** Load balancer [health checks](../how-to/load-balancing.md) are sent from a router port named \
            `selvage-monitor`, which the Raft leader manages. The leader's attempt to change that port was rejected.
            * **Impact:** Pool members behind that router aren't checked. Other routers are unaffected.
            * **Action:** Fix the reported error. The leader keeps retrying.
            """
        case .records:
            """
            * **Cause:** The node can't send the IPFIX records of a [mirror](../how-to/mirroring.md).
            * **Impact:** The collector misses flow records from this host. Forwarding is unaffected.
            * **Action:** Check the collector's address and the host's route to it.
            """
        case .neutron:
            """
            * **Cause:** The [Neutron driver](../how-to/neutron.md) periodically compares Neutron's resources with \
            Selvage's copy. The last comparison found a difference that it couldn't repair, or no comparison has \
            finished for three times `sync_interval`, which makes 3 minutes by default. All nodes raise this alarm.
            * **Impact:** Forwarding uses the last copy of Neutron's resources, so deleted rules may still allow \
            traffic.
            * **Action:** Read Neutron's log, and change or delete the resource that Selvage rejected. Check that \
            `neutron-periodic-workers` runs (`neutron-server` before 2025.1).
            """
        case .metadata:
            """
            * **Cause:** [Nova's](../how-to/neutron.md#nova) metadata service is unreachable, doesn't respond within 30 \
            seconds, returns a 5xx status or rejects the signature. The alarm stays on the instance's host until a \
            request succeeds.
            * **Impact:** Instances can't fetch metadata. Other traffic is unaffected.
            * **Action:** Read Nova's log, and check the driver's `metadata_url` and `metadata_secret`.
            """
        case .kubernetes:
            """
            * **Cause:** The Raft leader has failed to sync with a tenant's Kubernetes API server for 10 seconds, or \
            can't create the objects that all pods and Services need. A response over 32 MiB or a watch event over 16 \
            MiB also fails the sync. The alarm is also raised if the leader may not read ClusterNetworkPolicies.
            * **Impact:** Running pods and Services keep working. New pods wait. If only ClusterNetworkPolicies are \
            refused, pods start, and the policies that were read last stay in force, but may miss new pods.
            * **Action:** Check the API server, the credentials and their permissions, or fix the reported error.
            """
        case .kubernetesNode:
            """
            * **Cause:** For 10 seconds, the Raft leader has failed to apply a \
            [Helm chart value](../how-to/kubernetes-operation.md), keep Selvage's cluster members in sync with the \
            Kubernetes Nodes, replace the CA or finish an upgrade.
            * **Impact:** The failed task is delayed. While one Helm value is invalid, changes to the other values \
            aren't applied either.
            * **Action:** Follow the message: correct the value with `helm upgrade`, check the API server and the \
            `apiServer` value, or remove references to a deleted host.
            """
        }
    }
}
