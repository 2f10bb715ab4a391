"""Selvage's side of the comparison: three hosts on a LAN, the upstream router's BGP sessions, and the events."""

import json
import re
import subprocess
import time
from pathlib import Path

from cluster import SLOWNESS
from harness.lan import host_address, sh
from harness.stalls import cpu_starvation, paused_nodes, total_loss
from harness.waiting import wait_until

from parity import manifest
from parity.cases import (
    ENTRY_HOST,
    REMOTE_HOST,
    SPARE_HOST,
    STALL_EVENTS,
    TUNNEL_OVERHEAD,
)
from parity.plan import SERVICES
from parity.site import Site

# The upstream router sends a default route. It learns VIPs from the hosts, but reaches each provider router through that
# router's first uplink. So a case always enters at the same host, and with two uplinks about half of its replies leave at another.
UPSTREAM = f"""router id 192.0.2.254;
protocol device {{}}
protocol static {{ ipv4; route 0.0.0.0/0 blackhole; }}
protocol static {{ ipv6; route ::/0 blackhole; }}
protocol kernel {{ ipv4 {{ export where source = RTS_BGP; }}; }}
protocol kernel {{ ipv6 {{ export where source = RTS_BGP; }}; }}
template bgp common {{ local as {manifest.UPSTREAM_AS}; graceful restart; connect delay time 1; connect retry time 1; error wait time 1, 2; }}
"""
STALL_SECONDS = 3
WAIT = ["--wait", "--wait-seconds", "50"]
SESSION = "protocol bgp from common {{ neighbor {address} as {number}; ipv{family} {{ {policy}; }}; }}\n"


class SelvageSite(Site):
    def __init__(self, plans, lan):
        super().__init__(plans)
        self.lan = lan
        self._captures = {}
        self._sessions = 0

    def build(self):
        self.lan.build(3, far_serves=False, mtu=self.underlay_mtu)
        # Workloads take the MTU that the cluster tells them.
        adopted = re.search(r"^mtu: (\d+)", self.lan.ask(ENTRY_HOST, "export"), re.MULTILINE)
        if self.underlay_mtu < 1500:
            self.overlay_mtu = int(adopted[1] if adopted else 1500) - TUNNEL_OVERHEAD
        self.router = self.lan.router
        self._start_upstream()
        for plan in self.plans:
            self.add_outside_peer(plan)
            if plan.case.peer == "provider":
                sh(self.router, "; ".join(f"ip route add {network} via {plan.host(ENTRY_HOST)}" for network in manifest.public_networks(plan)))
            if plan.case.attachment == "bound":
                self.workloads[plan] = self.new_workload(plan, 1, plan.workload, self.host(plan.case.workload_host), f"tap{plan.number}w")
            if plan.case.peer_is_workload:
                self.peers[plan] = self.new_workload(plan, plan.peer_network, plan.peer_addresses[0], self.host(ENTRY_HOST), f"tap{plan.number}p")
        self._wait_for_nodes()
        self.lan.apply(manifest.as_text(manifest.manifest_of(self.plans)))
        for plan in self.plans:
            if plan.case.attachment == "container":
                self._start_container(plan)
            elif plan.case.attachment == "host-bridge":
                self._start_guest(plan)
            if (plan.case.path, plan.case.peer) == ("routed", "host"):
                routes = [word for frontend in plan.frontends for word in ("--route", plan.network(frontend.address))]
                self.lan.ask(ENTRY_HOST, "attach", f"{plan.tenant}/b", *routes)
        for plan in self.plans:
            if plan.case.attachment != "bound":
                self._finish_port(plan)
        self._wait_for_sessions()

    def host(self, name):
        return self.lan.places[name]

    def plug_into_lan(self, place, name):
        place.cable("eth0", None, name)
        place.run("ip", "link", "set", "eth0", "mtu", str(self.underlay_mtu))
        subprocess.run(["ip", "link", "set", name, "mtu", str(self.underlay_mtu), "master", "switch", "up"], check=True)

    def before_traffic(self):
        self._merge({"log-early": manifest.logging_rule})
        self._start_captures("capture-early")

    def while_idle(self):
        self._stop_captures()
        self._merge({"log-late": manifest.logging_rule, "change": manifest.unrelated_change})
        for plan in self._with_event("subnet-change"):
            self.lan.ask(ENTRY_HOST, "set", "bridge", f"{plan.tenant}/a", f"subnet={json.dumps(manifest.changed_subnets(plan))}", *WAIT)
        self._start_captures("capture-late")
        for plan in self._with_event("migrate-workload"):
            self._migrate(manifest.workload_port(plan), plan.case.workload_host, f"tap{plan.number}w")
        for plan in self._with_event("migrate-peer"):
            self._migrate(manifest.peer_port(plan), ENTRY_HOST, f"tap{plan.number}p")
        if host := self.plans[0].case.restarted_host:
            self.lan.restart(host)
            self._wait_for_nodes()
            self._wait_for_sessions()
        for plan in self._with_event("move-vip"):
            self._move_vip(plan)
        if self._with_event("rehash"):
            self._enter_at(SPARE_HOST)
        if self._with_event("fail-gateway"):
            self._fail_entry_host()
        if self.plans[0].case.event in STALL_EVENTS:
            self._stall(self.plans[0].case.event)

    def close(self):
        self._end_capture_clients()
        super().close()

    def trace(self, plan, service, source):
        """What `selvage trace` says about the first packet from this source address: forward or drop."""
        case, frontend = plan.case, plan.frontends[0]
        protocol, offset = SERVICES[service]
        if case.is_outbound:
            sender = manifest.workload_port(plan)
        elif case.peer_is_workload:
            sender = manifest.peer_port(plan)
        elif case.peer in manifest.UPLINKS:
            sender = f"provider/{case.peer}/{ENTRY_HOST}"
        elif case.shares_nic:
            sender = f"provider/lan/{ENTRY_HOST}"
        elif (case.path, case.peer) == ("routed", "host"):
            sender = f"{plan.tenant}/b/{ENTRY_HOST}"
        else:
            sender = "outside"
        output = self.lan.ask(ENTRY_HOST, "trace", sender, frontend.address, protocol, str(frontend.port + offset), "from", source)
        return re.search(r"^verdict +(\w+)", output, re.MULTILINE)[1]

    def _with_event(self, event):
        return [plan for plan in self.plans if plan.case.event == event]

    def _move_vip(self, plan):
        tenant = manifest.manifest_of([plan])["tenants"][plan.tenant]
        for vip in tenant["vips"].values():
            vip["hosts"] = SPARE_HOST
        self.lan.apply(manifest.as_text({"tenants": {plan.tenant: tenant}}))

        def announcers():
            return {host for row in self.lan.get(SPARE_HOST, f"/v1/vips?tenant={plan.tenant}")[1]["items"] for host in row["announcedBy"] or [None]}

        wait_until(lambda: announcers() == {SPARE_HOST}, "the VIP's move")

    def _enter_at(self, host):
        """Changes the upstream router's next hop."""
        for plan in self.plans:
            if plan.case.path == "bgp-vip":
                networks, via = [frontend.address for frontend in plan.frontends], host_address(int(host[1]), plan.family)
            else:
                networks, via = manifest.public_networks(plan), manifest.uplink_addresses(manifest.UPLINKS["uplinks"][host], 2)[plan.family]
            metric = plan.pick(0, 1)
            sh(self.router, "; ".join(f"ip route replace {network} via {via} metric {metric}" for network in networks))

    def _fail_entry_host(self):
        subprocess.run(["ip", "link", "set", f"to-{ENTRY_HOST}", "down"], check=True)
        self.lan.kill(ENTRY_HOST)
        self._enter_at(SPARE_HOST)
        for host in self.lan.processes:
            wait_until(lambda host=host: "down" in [tunnel["state"] for tunnel in self.lan.get(host, "/v1/node/tunnels")[1]], "the tunnel's failure")
        subprocess.run(["ip", "link", "set", f"to-{ENTRY_HOST}", "up"], check=True)
        self.lan.start(ENTRY_HOST)
        self._wait_for_nodes()
        self._wait_for_sessions()
        self._enter_at(ENTRY_HOST)

    def _stall(self, event):
        for host in ENTRY_HOST, REMOTE_HOST, SPARE_HOST:
            faults = {"pause": paused_nodes(self.lan, host), "total-loss": total_loss(host), "starvation": cpu_starvation()}
            with faults[event]:
                time.sleep(STALL_SECONDS)
            self._wait_for_nodes()
        self._wait_for_sessions()

    def _start_upstream(self):
        sessions = []
        for peer, links in manifest.UPLINKS.items():
            customers = [plan for plan in self.plans if plan.case.peer == peer]
            for host, link in links.items() if customers else ():
                self.host(host).cable(f"eth{link}", self.router, f"uplink{link}")
                ipv4, ipv6 = manifest.uplink_interfaces(link, 1)
                mtu = self.plans[0].case.nic_mtu
                sh(self.host(host), f"ip link set eth{link} mtu {mtu}")
                sh(self.router, f"ip link set uplink{link} mtu {mtu} up; ip address add {ipv4} dev uplink{link}; ip address add {ipv6} dev uplink{link} nodad")
                sessions += [
                    SESSION.format(address=address, number=manifest.PROVIDER_AS, family=family, policy="import none; export where source = RTS_STATIC")
                    for family, address in manifest.uplink_addresses(link, 2).items()]
            for plan in customers:
                via = manifest.uplink_addresses(links[ENTRY_HOST], 2)[plan.family]
                sh(self.router, "; ".join(f"ip route add {network} via {via}" for network in manifest.public_networks(plan)))
        if any(plan.case.path == "bgp-vip" for plan in self.plans):
            sessions += [
                SESSION.format(address=host_address(1, family), number=manifest.HOST_AS, family=family, policy="import all; export none")
                for family in (4, 6)]
        self._sessions = len(sessions)
        if sessions:
            configuration = Path(self.lan.directory, "upstream.conf")
            configuration.write_text(UPSTREAM + "".join(sessions))
            self.router.run("bird", "-c", configuration, "-s", configuration.with_suffix(".sock"))

    def _wait_for_sessions(self):
        def established():
            return self.router.run("birdc", "-s", f"{self.lan.directory}/upstream.sock", "show", "protocols").count("Established")

        wait_until(lambda: not self._sessions or established() == self._sessions, "all BGP sessions", pause=0.25)

    def _wait_for_nodes(self):
        def is_ready(host):
            tunnels = self.lan.get(host, "/v1/node/tunnels")[1]
            return self.lan.get(host, "/readyz")[0] == 200 and [tunnel["state"] for tunnel in tunnels] == ["up", "up"]

        for host in self.lan.processes:
            wait_until(lambda host=host: is_ready(host), f"readiness and tunnels of {host}", pause=0.25)

    def _start_container(self, plan):
        mappings = [
            {"protocol": protocol, "hostPort": frontend.port + offset, "containerPort": frontend.server_port + offset}
            for frontend in plan.frontends for protocol, offset in SERVICES.values() if plan.case.path == "container-port"]
        self.workloads[plan] = self.lan.cni(
            "ADD", plan.case.workload_host, plan.workload_name, f"{plan.tenant}/a", ips=[plan.workload], portMappings=mappings)

    def _start_guest(self, plan):
        host, bridge = self.host(plan.case.workload_host), manifest.host_bridge(plan)
        wait_until(lambda: sh(host, f"ip link show {bridge}"), "the host bridge")
        self.workloads[plan] = self.new_workload(plan, 1, plan.workload, host, plan.workload_name)
        sh(host, f"ip link set {plan.workload_name} master {bridge}")

    def _finish_port(self, plan):
        """Waits for a port that isn't in the manifest, and gives it its chains."""
        port = manifest.workload_port(plan)
        wait_until(lambda: self.lan.get(ENTRY_HOST, f"/v1/ports/{port}")[1].get("host"), f"the port {port}", 30 * SLOWNESS)
        if plan.case.filter == "port-chain":
            self.lan.ask(ENTRY_HOST, "set", "port", port, "inbound=filter", "outbound=filter", *WAIT)

    def _merge(self, changes):
        """Applies the changes of all cases whose event is a key of `changes`."""
        tenants = {plan.tenant: change(plan) for event, change in changes.items() for plan in self._with_event(event)}
        if tenants:
            file = Path(self.lan.directory, "change.yaml")
            file.write_text(manifest.as_text({"tenants": tenants}))
            self.lan.ask(ENTRY_HOST, "apply", "--merge", str(file), *WAIT)

    def _start_captures(self, event):
        for plan in self._with_event(event):
            port = self._captured_port(plan)
            command = [self.lan.binary, "capture", port, "-w", f"{self.lan.directory}/{plan.tenant}.pcapng", "--socket", self.lan.socket(ENTRY_HOST)]
            self._captures[plan] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        for capture in self._captures.values():
            line = capture.stderr.readline()
            assert "capturing" in line.lower(), line

    def _captured_port(self, plan):
        return manifest.peer_port(plan) if plan.case.peer_is_workload else manifest.workload_port(plan)

    def _stop_captures(self):
        """Hosts keep capturing for a few seconds after the client has gone."""
        def is_captured(plan):
            return "capture" in self.lan.ask(ENTRY_HOST, "trace", self._captured_port(plan), f"icmp to {plan.inner(1, 1)}")

        plans = list(self._captures)
        self._end_capture_clients()
        wait_until(lambda: not any(map(is_captured, plans)), "the end of the captures", pause=0.5)

    def _end_capture_clients(self):
        while self._captures:
            client = self._captures.popitem()[1]
            client.terminate()
            client.communicate()

    def _migrate(self, port, host, interface):
        self.host(host).run("ip", "link", "set", interface, "netns", str(self.host(SPARE_HOST).process.pid), "up")
        self.lan.ask(ENTRY_HOST, "migrate", port, SPARE_HOST)
