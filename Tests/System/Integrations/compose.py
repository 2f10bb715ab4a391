#!/usr/bin/python3
"""The manual's Compose file with Docker and podman on Debian 13, and ways out beside firewalls.   compose.py BINARY"""
import json

from rack import (
    INSTALL,
    TINY,
    boot,
    check,
    documented,
    each,
    finish,
    found,
    prepare,
    refused,
    servers,
    serves,
    wait_for,
)

prepare("trixie")
n1, n2, outside = boot("trixie", 3)
hosts = [n1, n2]
MANIFEST, FILE = (text for language, text in servers.blocks(servers.page("docs/how-to/containers.md").split("## Compose")[1]) if language == "yaml")
IMAGE = """tar -C /srv/tiny -c . | {0} import -c 'CMD ["/bin/httpd", "-f", "-h", "/www"]' -c 'STOPSIGNAL KILL' - docker.io/library/nginx:alpine
    {0} tag docker.io/library/nginx:alpine docker.io/library/redis:alpine"""
RUN = "docker run -d --network front"

outside.run(f"{TINY} busybox httpd -h /srv/tiny/www")
each(lambda host: host.run(f"{INSTALL} /opt/deb/selvage_*; {TINY} ip route add default via 192.0.2.3; sysctl net.ipv4.ip_forward=0"), hosts)
for host in hosts:
    host.run("cat >/etc/containers/containers.conf", '[engine]\nruntime = "runc"\n[containers]\ndefault_ulimits = []\npids_limit = 0\n')
    host.run("mkdir /srv/app; cat >/srv/app/compose.yaml; systemctl start docker", FILE)
found(hosts, network=MANIFEST)


def fetches(shell, *names):
    return wait_for(lambda: all(n1.run(f"{shell} timeout 5 wget -qO- {name}") == "hello" for name in names), 60, f"pages of {names}")


for runtime, program in ("docker", "docker compose"), ("podman", "podman-compose --in-pod false"):
    networks = "\n".join(line for line in documented("how-to/containers.md", "sh", "shop/front").splitlines() if line.startswith(runtime))
    script = f"{IMAGE.format(runtime)}; {networks}"
    each(lambda host, script=script: host.run(script), hosts)
    compose = f"cd /srv/app; {program}"
    n1.run(f"{compose} up -d")
    check(f"{runtime}: the proxy is published, finds its database and reaches the outside",
          serves(outside, "192.0.2.1:8080") and fetches(f"{compose} exec -T proxy", "db", "192.0.2.3"))
    check("the database finds the proxy", fetches(f"{compose} exec -T db", "proxy"))
    n1.run(f"{compose} down; {program} up -d proxy")
    n2.run(f"{compose} up -d db")
    check("the same with the database on another host", serves(outside, "192.0.2.1:8080") and fetches(f"{compose} exec -T proxy", "db"))
    check("all is green", wait_for(lambda: n1.run("selvage status --strict"), 20, "a green status"))
    each(lambda host, compose=compose: host.run(f"{compose} down"), hosts)

for option in "--subnet 10.77.0.0/24", "--subnet 10.0.1.0/24 --ip-range 10.0.1.32/28", "--route 10.9.0.0/24,10.0.1.1":
    refused(f"podman: {option} is refused", "no effect", 125, lambda option=option: n1.run(f"podman network create -d selvage -o bridge=shop/front {option} x"))
n1.run("podman run -d --network podman --network back -p 8090:80 nginx:alpine")
check("podman's own bridge publishes beside a back network", serves(n1, "192.0.2.1:8090") and n1.run("selvage status --strict"))
n1.run("podman rm -af")

n1.run("selvage apply - --wait", """tenants: { corp: { bridges: { apps: { subnet: 10.8.1.0/24 }, db: { subnet: 10.8.2.0/24 } },
    routers: { gw: { links: [{ bridge: apps }, { bridge: db }] } } } }""")
for runtime, option, port in ("docker", "--ipam-driver selvage --ipam-opt", 91), ("podman", "-o publish=false -o", 92):
    n1.run(f"""{runtime} network create -d selvage {option} bridge=corp/apps apps
        {runtime} network create -d selvage {option} bridge=corp/db --subnet 10.8.2.0/24 db
        {runtime} run -d --name db --network db --ip 10.8.2.{port} nginx:alpine; {runtime} run -d --name app -p {port}:80 nginx:alpine
        iptables -I DOCKER-USER -i podman0 -j ACCEPT; iptables -I DOCKER-USER -o podman0 -j ACCEPT""")
    for step in "network connect apps", "restart", "network connect db":
        n1.run(f"{runtime} {step} app")
        check(f"{runtime}: a port of its own bridge survives {step}",
              serves(outside, f"192.0.2.1:{port}") and fetches(f"{runtime} exec app", f"10.8.2.{port}"))
    check("without an alarm", wait_for(lambda: n1.run("selvage status --strict"), 20, "a green status"))
    n1.run(f"{runtime} rm -f app db")

refused("Docker: the node keeps its port", "already in use", 125, lambda: n1.run(f"{RUN} -p 7421:80 nginx:alpine"))
n1.run(f"{RUN} -p 9000-9010:80 nginx:alpine; {RUN} -p 9000-9010:80 nginx:alpine")
check("each container gets a free port of a choice", serves(outside, "192.0.2.1:9000", "192.0.2.1:9001"))
CREATE = "docker network create -d selvage --ipam-driver selvage --ipam-opt bridge=shop/front"
n2.run(f"docker network rm front; {CREATE} ahead; docker run -d --name moving -p 3000:80 nginx:alpine; docker network connect ahead moving")
check("a port moves from Docker's bridge with the default route", serves(outside, "192.0.2.2:3000"))
n2.run("docker network disconnect ahead moving")
check("and back", serves(outside, "192.0.2.2:3000"))
n2.run("docker network rm ahead; selvage attach shop/front")
refused("on an attached host a network needs --subnet", "--subnet 10.0.1.0/24", 1, lambda: n2.run(f"{CREATE} front", timeout=20))
n2.run(f"{CREATE} --subnet 10.0.1.0/24 front; {RUN} -p 3001:80 nginx:alpine")
check("a port passes Docker's firewall by the attachment", "FORWARD DROP" in n2.run("iptables -S FORWARD") and serves(outside, "192.0.2.2:3001"))

n1.run(f"{RUN} --name www -p 8080:80 nginx:alpine")


def firewall_remedy():
    return next((alarm["remedy"] for alarm in json.loads(n1.run("selvage status --host n1 --json"))[0]["alarms"] if alarm["kind"] == "firewall"), None)


for name, start, stop in (
    ("firewalld", "firewall-offline-cmd --zone=trusted --add-source=192.0.2.2; systemctl start firewalld", "systemctl stop firewalld"),
    # ufw first, as after a boot: without the rules that the node gave Docker's table.
    ("ufw", "ufw allow from 192.0.2.2; ufw --force enable; for way in -i -o; do iptables -D FORWARD $way sel-way+ -j ACCEPT || true; done", "true"),
):
    n1.run(start)
    remedy = wait_for(firewall_remedy, 30, f"an alarm about {name}")
    assert n1.run("docker exec www timeout 2 wget -qO- 192.0.2.3 || echo closed") == "closed" and remedy in servers.page("docs/concepts/host-networking.md"), remedy
    n1.run(remedy)
    check(f"status has the lines for {name}", serves(outside, "192.0.2.1:8080") and fetches("docker exec www", "192.0.2.3"))
    wait_for(lambda: not firewall_remedy(), 10, "the end of the alarm")
    n1.run(stop)
finish()
