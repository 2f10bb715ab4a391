#!/usr/bin/python3
"""Docker with the network and address drivers.   docker.py BINARY"""
from rack import SERVE, address, check, cluster, each, finish, life, ports, prepare, refused, serves, wait_for

RUN = "docker run --stop-signal KILL"


class Docker:
    title, owner = "Docker", "docker"
    run = f"{RUN} -d --name {{0}} --network web tiny {SERVE}"
    stop, start, kill, remove = "docker stop {0}", "docker start {0}", "docker kill {0}", "docker rm -f {0}"
    address = "docker inspect {0} --format '{{{{.NetworkSettings.Networks.web.IPAddress}}}}'"


prepare("runtimes")
n1, n2, n3 = hosts = cluster("runtimes")
CREATE = "docker network create -d selvage --ipam-driver selvage --ipam-opt bridge=acme/web"
each(lambda host: host.run("systemctl start docker; tar -C /srv/tiny -c . | docker import - tiny"), hosts)
each(lambda host: host.run(f"{CREATE} --ipam-opt keep=2 web"), hosts[:2])
refused("Docker's own addresses are refused", "--ipam-driver selvage", 1, lambda: n3.run("docker network create -d selvage web"))
n3.run(f"""{CREATE} --ipv6 --subnet 10.0.1.0/24 web
    {RUN} -d --name www --restart always --network name=web,driver-opt=selvage.security=www --ip 10.0.1.80 -p 8080:80 tiny {SERVE}""")
port = ports(n3)["www"]
check("--ip, --ipv6, -p and a group", serves(n3, "10.0.1.80", "127.0.0.1:8080", f"[{port['addresses'][1][:-3]}]") and port["security"] == ["www"])
check("other hosts reach the published port", serves(n1, "192.0.2.3:8080"))
check("a container on another host finds it by name",
      n1.run(f"{RUN} --rm --network web --dns 10.0.1.1 tiny wget -qO- www.acme.internal") == "hello")
n3.run("systemctl kill -s KILL docker; systemctl restart docker")
again = wait_for(lambda: (new := ports(n3).get("www")) and new["interface"] != port["interface"] and new, 90, "the container's return")
check("it comes back with its name and group when dockerd is killed", serves(n3, address(again)) and again["security"] == ["www"])
n3.run("docker rm -f www; docker network rm web")
life(Docker, hosts)
finish()
