#!/usr/bin/python3
"""The calls of OpenStack's programs, made by hand: the short form of openstack.py and instances.py.   cloud_calls.py BINARY"""
import hmac
import http.server
import json
import os
import ssl
import threading

from rack import (
    INSTALL,
    boot,
    check,
    each,
    finish,
    found,
    output,
    prepare,
    refused,
    wait_for,
)

NETWORK, SUBNET, PORT, OTHER, VIP, GROUP, SUBNET6 = (f"{n}f7e8a30-1111-4222-8333-000000000001" for n in range(7))
TAP = "tap" + PORT[:11]
CURL = "curl -sS -m 20 --unix-socket /run/selvage.sock"


class Nova(http.server.BaseHTTPRequestHandler):
    """Answers with the fields of the request."""

    def do_POST(self):
        self.send_error(503)

    def do_GET(self):
        signature = hmac.new(b"s3cret", self.headers["X-Instance-ID"].encode(), "sha256").hexdigest()
        self.send_response_only(200 if self.headers["X-Instance-ID-Signature"] == signature else 403)
        page = json.dumps(self.headers.items()).encode().ljust(100_000)
        self.send_header("Content-Length", len(page))
        self.end_headers()
        self.wfile.write(page)


def start_nova():
    """Returns its certificate."""
    key, certificate = (f"{os.environ['SELVAGE_ISOLATED']}/{name}" for name in ("key", "certificate"))
    output("sh", "-ec", f"""ip address add 192.0.2.9/24 dev switch; openssl req -x509 -newkey ed25519 -nodes -subj /CN=nova \\
        -addext subjectAltName=IP:192.0.2.9 -keyout {key} -out {certificate} 2>&1""")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    server = http.server.HTTPServer(("192.0.2.9", 8775), Nova)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return output("cat", certificate)


def mirror(method, path="", body=None):
    return json.loads(n1.run(f"{CURL} --fail-with-body -X {method} -d @- localhost/neutron/mirror{path}", json.dumps(body)))


def copy(collection, **item):
    answer = mirror("POST", body={"scopes": [{"collection": collection, "filter": {"id": item["id"]}, "items": [item]}]})
    assert not answer["refused"], answer


def port(name, number, **more):
    addresses = [{"subnet_id": SUBNET, "ip_address": f"10.0.1.{number}"}, {"subnet_id": SUBNET6, "ip_address": f"fd00::{number}"}]
    copy("ports", id=name, network_id=NETWORK, project_id="acme", mac_address=f"02:00:00:00:00:{number}", fixed_ips=addresses,
         security_groups=[GROUP], **more)


def machine(host, tap, number):
    host.run(f"""ip netns add vm; ip link add {tap} up type veth peer name eth0 address 02:00:00:00:00:{number} netns vm
        ip -n vm link set eth0 up; ip -n vm address add 10.0.1.{number}/24 dev eth0; ip -n vm address add fd00::{number}/64 dev eth0 nodad
        ip -n vm route add 169.254.169.254 dev eth0""")


def compared(interval=60, problem="", **nova):
    nova = {"host": "192.0.2.9", "port": 8775, "secret": "s3cret", "authorities": authority} | nova
    mirror("PUT", "/comparison", {"settings": {"interval": interval, "nova": nova}, "problem": problem})


def metadata(options=""):
    return n1.run(f"ip netns exec vm curl -fsS -m 3 {options} 169.254.169.254/openstack")


def has_alarm(host, text):
    return text in host.run("selvage status")


prepare("plain")
n1, n2 = hosts = boot("plain", 2)
each(lambda host: host.run(f"{INSTALL} /opt/deb/selvage_*"), hosts)
found(hosts, network="tenants: {}\nhosts: { n2: { dnsNames: [n2.example.org, 192.0.2.77] } }")
authority = start_nova()
copy("networks", id=NETWORK)
copy("subnets", id=SUBNET, network_id=NETWORK, cidr="10.0.1.0/24")
copy("subnets", id=SUBNET6, network_id=NETWORK, cidr="fd00::/64")
copy("security_groups", id=GROUP)
for number in range(4):
    copy("security_group_rules", id=f"{GROUP[:-1]}{number + 2}", security_group_id=GROUP, direction=("ingress", "egress")[number % 2],
         ethertype=("IPv4", "IPv6")[number // 2])
port(PORT, 11, device_id="instance")

n1.run(f"ip tuntap add {TAP} mode tap; ip link set {TAP} up; mm-ctl --bind-port {PORT} {TAP}")
check("Nova's tap makes way for libvirt's, and the port is down", TAP not in n1.run("ip link") and mirror("GET", "/ports")["active"] == {})
machine(n1, TAP, 11)
check("it is active with its interface", wait_for(lambda: mirror("GET", "/ports")["active"] == {PORT: ["n1"]}, 20, "the status"))
# As version 0.3.0 has bound it.
n1.run(f"{CURL} -f -X PUT --json @- localhost/v1/interfaces/{TAP}", json.dumps({"port": PORT, "keep": 0}))
n2.run(f"mm-ctl --bind-port {PORT} {TAP}; ip link add {TAP} type veth peer name quiet; ip link set quiet addrgenmode none; ip link set quiet up")
check("and at the host that awaits it", wait_for(lambda: mirror("GET", "/ports")["active"] == {PORT: ["n1", "n2"]}, 20, "the status"))
check("where it isn't collected", "keep" not in json.loads(n2.run(f"selvage get port openstack.neutron/{NETWORK}/{PORT} --json")))
n2.run(f"mm-ctl --unbind-port {PORT}")

compared()
fields = json.loads(wait_for(lambda: metadata("-H 'X-Instance-ID: other' -H 'X-Metadata-Provider: x'"), 20, "metadata"))
check("Nova gets the port's identity by TLS, and no field of the machine",
      sorted(value for name, value in fields if name.startswith("X-") and "Signature" not in name) == ["10.0.1.11", "acme", "instance"])
refused("Nova's own failure reaches the machine", "503", 22, lambda: metadata("-X POST"))
check("and is an alarm", has_alarm(n1, "status 503"))
refused("a proxy gets nothing", "403", 22, lambda: metadata("-H 'Via: proxy'"))
port(PORT, 11, device_id="instance", port_security_enabled=False)
n1.run("ip -n vm address add 10.9.9.9/32 dev eth0")
refused("nor does a client that the instance routes for", "404", 22, lambda: metadata("--interface 10.9.9.9"))
compared(secret="wrong")
refused("nor does anybody with a wrong secret", "403", 22, metadata)
check("which is an alarm", has_alarm(n1, "rejects the request signature"))
compared(authorities=n1.run("cat /var/lib/selvage/authorities.pem"))
refused("a server of another authority isn't trusted", "502", 22, metadata)
port(PORT, 11, device_id="instance\r\nX-Tenant-ID: other")
refused("a port can't add fields", "404", 22, metadata)

port(VIP, 99)
port(OTHER, 12, allowed_address_pairs=[{"ip_address": one, "mac_address": "02:00:00:00:00:12"} for one in ("10.0.1.99", "fd00::99")])
machine(n2, "tap0", 12)
n2.run(f"mm-ctl --bind-port {OTHER} tap0; ip -n vm address add 10.0.1.99/24 dev eth0; ip -n vm address add fd00::99/64 dev eth0 nodad")
for address in "10.0.1.99", "fd00::99":
    check(f"the reserved {address} leads to the machine that has it", n1.run(f"ip netns exec vm ping -c 1 -w 10 {address}"))

compared(interval=1)
check("all nodes miss comparisons", wait_for(lambda: has_alarm(n2, "hasn't compared"), 20, "the alarm"))
compared(problem="too many routes")
check("and show the problem of one", wait_for(lambda: has_alarm(n2, "too many routes"), 20, "the alarm"))
compared()
check("until one succeeds", wait_for(lambda: not has_alarm(n2, "Neutron's resources"), 20, "the end of the alarm"))


def remote(path, options="", body=None):
    return n1.run(f"""curl -fsS --cacert /var/lib/selvage/authorities.pem --resolve n2.example.org:7421:192.0.2.2 {options} \\
        https://n2.example.org:7421{path}""", json.dumps(body))


def log_in(password, project):
    auth = {"identity": {"password": {"user": {"password": password}}}, "scope": {"project": {"name": project}}}
    return remote("/identity/v3/auth/tokens", "-i -d @-", {"auth": auth})


check("a certificate gets its host's DNS names", wait_for(lambda: remote("/healthz"), 30, "the certificate"))
check("and an address among them, as for a node behind NAT",
      n1.run("curl -fsS --cacert /var/lib/selvage/authorities.pem --connect-to 192.0.2.77::192.0.2.2: https://192.0.2.77:7421/healthz"))
key, viewer = (n2.run(f"selvage cluster keys create {role[:6]} --role {role}") for role in ("tenant:acme", "viewer"))
token = log_in(key, "acme")
check("a key logs in", f"X-Subject-Token: {key}" in token and "https://n2.example.org:7421/neutron" in token)
refused("not to another project", "401", 22, lambda: log_in(key, "admin"))
refused("nor does a wrong one", "401", 22, lambda: log_in(key + "00", "acme"))
refused("a tenant doesn't see where ports are", "403", 22, lambda: remote("/neutron/mirror/ports", f"-H 'X-Auth-Token: {key}'"))
seen = remote("/v1/neutron-resources", f"-H 'X-Auth-Token: {viewer}'") + n1.run("selvage history --all --json")
check("neither viewers nor the history have Nova's secret", "192.0.2.9" in seen and "s3cret" not in seen)
finish()
