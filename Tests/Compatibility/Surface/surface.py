#!/usr/bin/python3
"""Lists the interface of a Selvage binary and compares it with that of the last release, VERSION.txt.

    surface.py write BINARY     prints the list
    surface.py check BINARY     fails when something that the release has is gone, unless breaks.txt lists it

The list is read from the running program: commands, options, exit statuses, JSON output, HTTP routes with parameters and fields,
metrics with labels, manifest keys. It has one fact a line, sorted. A `needs` line is an input that callers must give: a later
release may drop such lines and never add any. Other lines are promises: a later release may add some and never drop any. Hidden
commands and options are left out, but a hidden option keeps its promise. The Helm chart's keys come from the release's commit for
`write`, and from this tree for `check`.
"""
import concurrent.futures
import copy
import glob
import http.server
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import socketserver
import subprocess
import sys
import tempfile
import threading
import time

here = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(here.parents[1] / "System/Cluster"))
from cluster import Cluster, UnixConnection, wait_for  # noqa: E402
from logs import keep_logs, lab_directory  # noqa: E402

# The commit of each released version, newest first.
VERSIONS = dict(line.split()[:2] for line in (here / "../../../RELEASES").read_text().splitlines() if line[:1].isdigit())
CHART_VALUES = "Packaging/helm/selvage/values.yaml"
# How long a lab is watched for fields that appear with time. `check` stops as soon as it has seen all of the list.
WRITE_SECONDS, CHECK_SECONDS = 12, 120

# What `selvage get` lists.
KINDS = "bridges routers ports hosts zones chains port-groups address-groups security-groups pools mirrors tenants nodes".split()
KINDS += ["tenant-defaults", "expectations"]

# Lines that come from `of_changes`, and fields of its output that are there only at times.
OF_CHANGES = re.compile(
    "output selvage (check|bind|unbind|migrate|describe|delete|topology|export|history|undo|confirm|use|cluster (renumber|init|join|recover|upgrade|promote|demote"
    "|transfer|remove|revoke|keys delete|snapshot save|snapshot restore)|create|set|add|remove|edit|rename|log-level|remote|undrain) ")
TRANSIENT = ("gossip", "lastContactSeconds", "matchIndex", "replication", "problem", "wait.applied[]", "wait.lagging[]", "wait.unreachable[]")
# A busy node leaves out the impact of an edit.
TRANSIENT += ("impact",)

REACTIONS = {
    "command": "scripts call it: bring it back, or keep the old name as an alias",
    "option": "scripts use it: bring it back, or keep the old name beside the new one",
    "flag": "scripts use it: bring it back, or keep the old name beside the new one",
    "argument": "scripts pass arguments in this order: put it back in its place",
    "exit": "scripts branch on it: return the old exit status",
    "output": "scripts read it: bring the field back with its old name and type",
    "route": "programs request it: bring the route back",
    "parameter": "programs send it: accept it again",
    "request": "programs send it: accept the field or value again",
    "answer": "programs read it: bring the field back with its old name and type",
    "problem": "programs branch on it: answer with the old status and type",
    "metric": "dashboards and alerts query it: bring it back with its old name and type",
    "label": "dashboards and alerts select by it: bring the label back",
    "manifest": "manifests have it: accept the key or value again",
    "chart": "Helm values files have it: accept the key again",
    "needs": "programs written for a release don't give it: make it optional",
}


# MARK: - The command line

def command_line(binary):
    """Commands, options and arguments, from the argument parser's JSON description."""
    dump = json.loads(subprocess.run([binary, "--experimental-dump-help"], capture_output=True, check=True, timeout=10).stdout)
    host = socket.gethostname().split(".")[0]

    def walk(command, path):
        path = f"{path} {command['commandName']}".strip()
        yield f"command {path}"
        if default := command.get("defaultSubcommand"):
            yield f"command {path} = {path} {default}"
        place = 0
        for argument in command.get("arguments", []):
            if not argument["shouldDisplay"] or (argument["valueName"] in ("help", "version") and " " in path):
                continue
            if argument["kind"] == "positional":
                place += 1
                names = [f"{place} {argument['valueName']}"]
            else:
                names = [("-" if name["kind"] == "short" else "--") + name["name"] for name in argument["names"]]
            kind = {"positional": "argument"}.get(argument["kind"], argument["kind"])
            yield from (f"{kind} {path} {name}" for name in names)
            line = f"{kind} {path} {names[0]}"
            if argument["isRepeating"]:
                yield f"{line} ..."
            for value in argument.get("allValues") or []:
                yield f"{line} = {value}"
            if (default := argument.get("defaultValue")) and argument["kind"] != "flag":
                of_host = argument["valueName"] == "name" and default == host
                yield f"{line} default {'the name of the host' if of_host else default}"
            if not argument["isOptional"]:
                yield f"needs {path} {names[0]}"
        for status in documented_statuses(command.get("discussion", "")):
            yield f"exit {path} documents {status}"
        for subcommand in command.get("subcommands", []):
            if subcommand["shouldDisplay"] and subcommand["commandName"] != "help":
                yield from walk(subcommand, path)

    return set(walk(dump["command"], ""))


def is_hidden_option(binary, line):
    """Whether the parser accepts an option that the help omits. An unknown option after it keeps the command from running."""
    if not (found := re.fullmatch(r"(option|flag) selvage (.*) (--[\w-]+)", line)):
        return False
    command = [binary, *found[2].split(), found[3], *["value"] * (found[1] == "option"), f"--{Manifests.ODD}"]
    return f"Unknown option '--{Manifests.ODD}'" in subprocess.run(command, capture_output=True, text=True, timeout=10).stderr


def documented_statuses(text):
    """Exit statuses that a help text lists."""
    found = re.search(r"exit(?:s with)? (?:status(?:es)?|codes?)\b(.*?)(\.\s|\.$|$)", text, re.IGNORECASE | re.DOTALL)
    return re.findall(r"\b\d+\b", found[1]) if found else []


# MARK: - The HTTP API

def api(document):
    """Routes, parameters and fields, from the OpenAPI document of a node."""
    schemas = document["components"]["schemas"]

    def fields(schema, place="", always=True, above=()):
        """Fields of a schema: path, type, allowed values, and whether the field is required in its object."""
        if "$ref" in schema:
            name = schema["$ref"].rsplit("/", 1)[1]
            if name in above:
                return
            schema, above = schemas[name], above + (name,)
        kind = schema.get("type", "any")
        if kind == "array":
            yield from fields(schema["items"], place + "[]", always, above)
        elif kind == "object":
            for name, field in schema.get("properties", {}).items():
                yield from fields(field, f"{place}.{name}".strip("."), name in schema.get("required", []), above)
            if schema.get("additionalProperties"):
                yield from fields(schema["additionalProperties"], f"{place}.*".strip("."), False, above)
        else:
            values = list(schema.get("enum", []))
            if "minimum" in schema and schema["maximum"] < 1 << 53:
                values.append(f"{schema['minimum']} to {schema['maximum']}")
            yield place, kind, values, always

    def needs(schema, place="", above=()):
        """Required fields of a request."""
        if "$ref" in schema:
            name = schema["$ref"].rsplit("/", 1)[1]
            if name in above:
                return
            schema, above = schemas[name], above + (name,)
        if schema.get("type") == "array":
            yield from needs(schema["items"], place + "[]", above)
        for name, field in schema.get("properties", {}).items():
            inner = f"{place}.{name}".strip(".")
            if name in schema.get("required", []):
                yield inner
            yield from needs(field, inner, above)

    def lines(word, route, schema):
        for place, kind, values, always in fields(schema):
            if kind == "any":
                continue
            line = " ".join(filter(None, [word, route, place]))
            yield f"{line} {kind}" + (" always" if always and word == "answer" else "")
            # Bounds of numbers matter to senders only.
            yield from (f"{line} = {value}" for value in values if word != "answer" or " to " not in value)

    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            route = f"{method.upper()} {path}"
            yield f"route {route}"
            for parameter in operation.get("parameters", []):
                if parameter["in"] == "path":
                    continue
                yield from lines("parameter", f"{route} {parameter['name']}", parameter["schema"])
                if parameter["required"]:
                    yield f"needs {route} {parameter['name']}"
            for kind, content in operation.get("requestBody", {}).get("content", {}).items():
                yield f"request {route} {kind}"
                yield from lines("request", route, content["schema"])
                yield from (f"needs {route} {place}" for place in needs(content["schema"]))
            for status, answer in operation["responses"].items():
                for kind, content in answer.get("content", {"nothing": {}}).items():
                    if kind == "application/problem+json":
                        yield from lines("answer", kind, content["schema"])
                    else:
                        yield f"answer {route} {status} {kind}"
                        yield from lines("answer", f"{route} {status}", content.get("schema", {}))


def fields_of(value, place=""):
    """Fields of an actual JSON value. Names that a user chose become *."""
    if isinstance(value, dict):
        for name, inner in value.items():
            name = "*" if name in ("", "h1", "h2", "h3", "far", "default", "spare") or name.isdecimal() else name
            yield from fields_of(inner, f"{place}.{name}".strip("."))
    elif isinstance(value, list):
        yield f"{place} list".strip()
        for inner in value:
            yield from fields_of(inner, place + "[]")
    else:
        kind = {bool: "boolean", str: "string", type(None): "null"}.get(type(value), "number")
        yield f"{place} {kind}".strip()


def events_of(text):
    """Names and fields of server-sent events."""
    for name, data in re.findall(r"^event: (\w+)\n(?:id: .*\n)?data: (.*)$", text, re.MULTILINE):
        data = json.loads(data)
        # The fields of objects are listed with their own routes.
        if "object" in data:
            data["object"] = {"name": data["object"]["name"]}
        yield from (f"answer GET /v1/watch 200 event {name} {field}" for field in fields_of(data))


# MARK: - Metrics

def metrics(text):
    """Names, types and labels of metrics in Prometheus' text format."""
    kinds = dict(re.findall(r"^# TYPE (\S+) (\S+)$", text, re.MULTILINE))
    yield from (f"metric {name} {kind}" for name, kind in kinds.items())
    for name, labels in re.findall(r"^(\w+)\{(.*)\} \S+$", text, re.MULTILINE):
        family = name if name in kinds else name.rsplit("_", 1)[0]
        yield from (f"label {family} {label}" for label in re.findall(r'(\w+)="(?:[^"\\]|\\.)*"', labels))


# MARK: - The Helm chart

def chart(text):
    """Keys of values.yaml. Keys inside `resources` are Kubernetes' own."""
    path = []
    for indent, key in re.findall(r"^( *)(\w+):", text, re.MULTILINE):
        path[len(indent) // 2:] = [key]
        if "resources" not in path[:-1]:
            yield f"chart {'.'.join(path)}"


# MARK: - Manifests

class Manifests:
    """Manifest keys and values, found by sending unknown ones in dry runs: the error lists the known ones.

    The wording of errors is learned from the program first. Where a later release words its lists differently, `holds` still
    finds out whether a key or value is accepted.
    """
    ODD = "zqzqzqzqzqzqzqzq"
    # The rest of each manifest: devices that keys under test refer to.
    FRAME = {
        "tenants": {"acme": {"bridges": {"web": {"ports": {"vm1": {}, "wall": {"host": "n1", "interface": "eth9"}}}}}},
        "lab": {"hosts": ["h1"]},
    }
    # Names for * where the reader expects a certain form.
    NAMES = {
        "lab.machines": "acme/web/vm1", "lab.machines.*.vlans": "100", "lab.lans.*.stations.*.vlans": "100",
        "tenants.*.routers.*.floating": "203.0.113.9", "lab.outside.routers.*.links": "acme/gw/up", "hosts.*.zones": "default",
        "lab.workloads": "acme/web/vm1", "lab.workloads.*.vlans": "100",
    }
    # Required keys beside the one under test, by the end of the path above: without them its value isn't checked.
    BESIDE = {
        "services": {"through": "web/vm1"}, "mirrors.*": {"from": "web", "to": "gre 192.0.2.9 key 1"}, "nat": {"action": "accept"},
        "chains.*": {"action": "accept"}, "dhcp": {"subnet": "10.0.0.0/24"}, "ra": {"prefix": "fd00::/64"}, "bgp": {"as": "65001"},
        "peers": {"address": "192.0.2.9", "as": "65001"}, "vips": {"address": "192.0.2.9", "port": "80", "pool": "www"},
        "vxlan": {"vni": "5", "vteps": "192.0.2.9"}, "monitor": {"type": "http"}, "members": {"address": "192.0.2.9"},
        "lab.machines.*": {"host": "h1"}, "outside.routers.*": {"as": "65001"}, "routes": {"to": "10.0.0.0/8"},
        "links": {"bridge": "acme/web"}, "portGroups": {"name": "g"}, "bridges.*.ports.*": {"trunk": "all"},
        "lab.workloads.*": {"host": "h1"}, "healthCheck": {"type": "http"}, "serviceChain": {"through": "web/vm1"},
        "vips.*": {"router": "gw", "address": "192.0.2.9", "port": "80", "pool": "www", "publish": "true"},
        "kubernetes": {"serviceNetworks": "10.96.0.0/16"},
    }
    # Values that errors don't list, by the end of a key's path.
    UNLISTED = {"ports.*.trunk": ["all"], "ports.*.native": ["none"], "routes.to": ["default"], ".inverted": ["true", "false"]}
    # Examples for placeholders in listed values.
    WORDS = {"ADDRESS": "192.0.2.9", "PORT": "80", "PORTS": "80-90", "NUMBER": "7", "CHAIN": "guard"}

    def __init__(self, cluster):
        self.cluster = cluster
        self.unknown = next(reason for reason, _ in self.ask({self.ODD: 1}) if self.ODD in reason)
        self.mapping = self.ask({"tenants": {"acme": self.ODD}})[0][0]

    def ask(self, document):
        answer = self.cluster.request("n1", "POST", "/v1/apply?dryRun=true", json.dumps(document))[1]
        return [(problem["reason"], problem["remedy"]) for problem in answer.get("problems", [])]

    def errors(self, place, value):
        """Errors, as reason and remedy, when a value is at a path such as tenants.*.limits."""
        document = copy.deepcopy(self.FRAME)
        at, so_far, steps = document, [], place.split(".") if place else []
        if not steps:
            return self.ask(value)
        for step in steps[:-1]:
            at, so_far = self.step(at, so_far, step), so_far + [step]
        name = self.name(so_far, steps[-1])
        above = ".".join(so_far)
        beside = next((more for end, more in self.BESIDE.items() if above.endswith(end)), {})
        at.update({key: more for key, more in beside.items() if key != name})
        at[name] = value
        return self.ask(document)

    def name(self, above, step):
        return self.NAMES.get(".".join(above), "n9") if step == "*" else step

    def step(self, at, above, step):
        name = self.name(above, step)
        if not isinstance(at.get(name), dict):
            at[name] = {}
        return at[name]

    def known(self, place):
        """Keys of the object at a path; None when it has no fixed keys."""
        for reason, remedy in self.errors(place, {self.ODD: 1}):
            if reason == self.unknown:
                return remedy.split(": ", 1)[-1].split(", ")
        return None

    def has(self, place):
        """Whether a key is accepted."""
        above, _, key = place.rpartition(".")
        unknown = self.unknown.replace(self.ODD, key)
        return unknown not in [reason for reason, _ in self.errors(above, {key: self.ODD})]

    def takes(self, place, value):
        """Whether a value is accepted: an error that a nonsense value causes is gone."""
        for word, example in self.WORDS.items():
            value = re.sub(rf"\b{word}\b", example, value)
        before = {reason.replace(self.ODD, value) for reason, _ in self.errors(place, self.ODD)}
        return bool(before - {reason for reason, _ in self.errors(place, value)})

    def values(self, place, errors):
        """Accepted values among those that errors about a nonsense value propose."""
        unlisted = next((words for end, words in self.UNLISTED.items() if place.endswith(end)), [])
        yield from (word for word in unlisted if self.takes(place, word))
        for reason, remedy in errors:
            if found := re.search(r"(\d[\d.]*) to (\d[\d.]*)", remedy):
                if all(self.takes(place, bound) for bound in found.groups()):
                    yield f"{found[1]} to {found[2]}"
                continue
            for text in re.split(r", (?:or )?| or ", remedy.split(" ", 1)[-1]):
                texts = [re.sub(r" ?\[.*\]", "", text), re.sub(r"[\[\]]", "", text)]
                for value in dict.fromkeys(texts):
                    if re.fullmatch(r"[a-z][a-z0-9-]*( [a-z]+| [A-Z]+)*", value) and (" " not in value or re.search("[A-Z]", value)):
                        if self.takes(place, value):
                            yield value

    def walk(self, place=""):
        keys = self.known(place)
        errors = self.errors(place, self.ODD) if place else []
        # As in `holds`, for maps that also take a single name.
        if keys is None and (self.mapping in [reason for reason, _ in errors] or self.known(place + ".*")):
            yield f"manifest {place}.*"
            yield from self.walk(place + ".*")
            return
        yield from (f"manifest {place} = {value}" for value in self.values(place, errors))
        for key in keys or []:
            inner = f"{place}.{key}".strip(".")
            yield f"manifest {inner}"
            yield from self.walk(inner)

    def holds(self, line):
        """Whether the key or value of a released line is still accepted, however errors are worded."""
        place, _, value = line.removeprefix("manifest ").partition(" = ")
        if place.endswith(".*"):
            # A map that also takes a single name, as in `ports: vm`, shows itself by the keys of its entries.
            return self.mapping in [reason for reason, _ in self.errors(place[:-2], self.ODD)] or bool(self.known(place))
        return all(self.takes(place, one) for one in value.split(" to ")) if value else self.has(place)


class Underlays(Manifests):
    """Keys of the underlay file. Every file that is tried has an unknown key, so that no node ever starts with it."""
    NAMES = {}

    def __init__(self, binary, directory):
        self.binary, self.file, self.nowhere = binary, f"{directory}/underlay.yaml", f"{directory}/nowhere"
        self.unknown = next(reason for reason, _ in self.ask({self.ODD: 1}) if self.ODD in reason)

    def ask(self, document):
        pathlib.Path(self.file).write_text(json.dumps({**document, "never": 1}))
        done = subprocess.run(
            [self.binary, "node", "--data", self.nowhere, "--underlay", self.file], capture_output=True, text=True, timeout=10)
        found = re.findall(r"^\S+:\d+:\d+: (.*)\n    (.*)", done.stderr, re.MULTILINE)
        return [(reason.split(": ", 1)[-1], remedy) for reason, remedy in found]

    def errors(self, place, value):
        return self.ask({place: value} if place else value)

    def walk(self, place=""):
        for key in self.known(place) or []:
            inner = f"{place}.{key}".strip(".")
            yield f"manifest (underlay) {inner}"
            if not place:
                yield from self.walk(inner)

    def holds(self, line):
        return self.has(line.removeprefix("manifest (underlay) "))


# MARK: - Exit statuses and problems

class Meddler(http.server.BaseHTTPRequestHandler):
    """A proxy between a command and its node that changes a port just before the command does."""
    protocol_version = "HTTP/1.1"

    def forward(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.command == "PUT":
            self.server.cluster.request("n1", "PUT", self.path, {"kind": "bridge", "enabled": False})
        connection = UnixConnection(self.server.cluster.socket("n1"), 15)
        connection.request(self.command, self.path, body, dict(self.headers))
        answer = connection.getresponse()
        text = answer.read()
        connection.close()
        self.send_response(answer.status)
        self.send_header("Content-Type", answer.headers.get("Content-Type", "text/plain"))
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    do_GET = do_PUT = forward

    def address_string(self):
        return "the command"

    def log_message(self, *_):
        pass


def exits(cluster, directory):
    """Exit statuses that commands return. Cases where 0.2.0 contradicts its own help text are left out: they may be corrected."""
    files = {"good": "{tenants: {acme: {bridges: {web: {ports: [vm1]}}}}}", "bad": "{tenants: {acme: {bridges: {web: {port: 1}}}}}"}
    for name, text in files.items():
        pathlib.Path(f"{directory}/{name}.yaml").write_text(text)
    good, bad, node, nobody = f"{directory}/good.yaml", f"{directory}/bad.yaml", cluster.socket("n1"), f"{directory}/nobody.sock"
    meddler = socketserver.ThreadingUnixStreamServer(f"{directory}/meddler.sock", Meddler)
    meddler.cluster, meddler.daemon_threads = cluster, True
    threading.Thread(target=meddler.serve_forever, daemon=True).start()

    def run(name, *arguments, at=node):
        done = subprocess.run(
            [cluster.binary, *arguments, *(["--socket", at] if at else [])], capture_output=True, stdin=subprocess.DEVNULL, timeout=20)
        return f"exit selvage {name} = {done.returncode}"

    yield run("diff of something new", "diff", good)
    yield run("apply", "apply", good)
    yield run("diff of what is there", "diff", good)
    yield run("apply of a manifest with mistakes", "apply", bad)
    yield run("apply of a file that doesn't exist", "apply", f"{directory}/none.yaml")
    yield run("get", "get", "bridge", "acme/web")
    yield run("get of an unknown kind", "get", "frogs")
    yield run("get of a name of another form", "get", "bridge", "web")
    yield run("get with an unknown option", "get", "bridges", "--frogs")
    yield run("apply without its argument", "apply")
    for command in "get", "describe", "delete":
        yield run(f"{command} of an object that doesn't exist", command, "bridge", "acme/none")
    yield run("delete of a bridge that has ports", "delete", "bridge", "acme/web")
    for name in "unbind acme/web/none", "member acme/none", "cluster remove none", "cluster promote none", "cluster demote none", \
            "cluster transfer none", "cluster keys delete none", "cluster token --delete none", "status --host none":
        yield run(f"{name}, which doesn't exist", *name.split())
    for name in "get bridges", "get nodes", "describe bridge acme/web", "delete bridge acme/web", "export", "watch", "topology", "status", \
            "trace acme/web/vm1 icmp", f"apply {good}", f"diff {good}", "bind acme/web/vm1 n1 tap0", "unbind acme/web/vm1", \
            "migrate acme/web/vm1 n1", "member acme/www", "cluster list", "cluster status", "cluster token", "cluster certs", "cluster keys":
        yield run(f"{name.replace(good, 'FILE')} where no node answers", *name.split(), at=nobody)
    yield run("unbind of a port that is changed meanwhile", "unbind", "acme/web/vm1", at=f"{directory}/meddler.sock")
    yield run("node without a directory", "node", "--data", f"{directory}/nowhere", at=None)
    meddler.shutdown()
    meddler.server_close()
    cluster.kill("n1")
    cluster.start("n1")
    yield run("watch from a revision that is forgotten", "watch", "--revision", "1")


def problems(cluster):
    """HTTP status and problem type of failing requests."""
    def ask(name, method, path, body=None):
        status, answer = cluster.request("n1", method, path, body)
        return f"problem {method} {name} = {status} {answer['type']}"

    bridge = {"name": "acme/web"}
    cluster.request("n1", "POST", "/v1/bridges", bridge)
    cluster.request("n1", "POST", "/v1/ports", {"name": "acme/web/vm1", "kind": "bridge"})
    yield ask("an object that doesn't exist", "GET", "/v1/bridges/acme/none")
    yield ask("a path that doesn't exist", "GET", "/v1/frogs")
    yield ask("a path that has other methods", "PUT", "/v1/bridges", bridge)
    yield ask("a parameter of another type", "GET", "/v1/bridges?limit=frog")
    yield ask("a body that isn't JSON", "POST", "/v1/bridges", b"{")
    yield ask("a field that isn't known", "POST", "/v1/bridges", {**bridge, "frog": 1})
    yield ask("an object that exists", "POST", "/v1/bridges", bridge)
    yield ask("an object that can't be so", "PUT", "/v1/bridges/acme/web", {"inbound": "none"})
    yield ask("an object that others need", "DELETE", "/v1/bridges/acme/web")
    connection = UnixConnection(cluster.socket("n1"), 15)
    connection.request("PUT", "/v1/bridges/acme/web", "{}", {"Content-Type": "application/json", "If-Match": "1"})
    answer = connection.getresponse()
    yield f"problem PUT an object at another revision than If-Match says = {answer.status} {json.loads(answer.read())['type']}"
    connection.close()


def undocumented_parameters(cluster):
    """Parameters that `selvage get` of 0.2.0 sends with every kind, also where the route ignores them and doesn't document them."""
    for kind in KINDS[:-1]:
        for name, value in ("tenant", "acme"), ("device", "acme/web"), ("host", "n1"):
            if cluster.get("n1", f"/v1/{kind}?{name}={value}")[0] == 200:
                yield f"parameter GET /v1/{kind} {name} accepted"


# MARK: - JSON output and metrics

# Runs in a machine: gets a DHCP lease (RFC 2131), joins a source-specific multicast group and keeps a connection alive.
CLIENT = r"""
import fcntl, socket, struct, time
asker = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
mac = fcntl.ioctl(asker, 0x8927, struct.pack("16s24x", b"eth0"))[18:24]    # SIOCGIFHWADDR
asker.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
asker.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
asker.bind(("0.0.0.0", 68))
asker.settimeout(1)
def ask(kind, options=b""):
    head = struct.pack("!4B4sHH16s16s192s4s", 1, 1, 6, 0, b"surf", 0, 0x8000, bytes(16), mac, b"", bytes([99, 130, 83, 99]))
    asker.sendto(head + bytes([53, 1, kind]) + options + b"\xff", ("255.255.255.255", 67))
    return asker.recv(1500)
for attempt in range(10):
    try:
        offer = ask(1)
        server = offer[offer.index(bytes([54, 4]), 240):][:6]
        ask(3, bytes([50, 4]) + offer[16:20] + server)
        break
    except (TimeoutError, ValueError):
        pass
group = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
address = socket.inet_aton
group.setsockopt(socket.IPPROTO_IP, 39,    # IP_ADD_SOURCE_MEMBERSHIP
                 address("239.1.2.3") + address("10.0.1.11") + address("10.0.1.12"))
print("ready", flush=True)
for datagram in range(600):
    group.sendto(b"", ("10.0.1.12", 9))
    time.sleep(0.1)
"""

class Lab:
    """A lab with state of every kind, and the fields that commands and nodes report about it."""

    def __init__(self, binary, directory):
        self.binary, self.directory, self.name = binary, directory, f"surface-{os.getpid()}"
        self.machine = None

    def run(self, *arguments, timeout=30):
        return subprocess.run(
            [self.binary, *arguments, "--lab", self.name], capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=timeout)

    def up(self):
        done = self.run("lab", "up", str(here / "lab.yaml"), timeout=60)
        if done.returncode:
            raise AssertionError(f"the lab did not start:\n{done.stdout}{done.stderr}")
        self.machine = subprocess.Popen(
            [self.binary, "lab", "exec", "--lab", self.name, "acme/web/vm1", "--", sys.executable, "-c", CLIENT],
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        said = self.machine.stdout.readline()
        if said != "ready\n":
            raise AssertionError(f"the machine got no lease or joined no group: {said}{self.machine.stdout.read()}")

    def down(self):
        if self.machine:
            self.machine.kill()
            self.machine.wait()
        keep_logs(lab_directory(self.name))
        self.run("lab", "down")

    def socket(self, host):
        places = ["/run/selvage-labs", f"{os.environ.get('XDG_RUNTIME_DIR', '')}/selvage-labs", f"/tmp/selvage-labs-{os.getuid()}"]
        return next(path for place in places for path in glob.glob(f"{place}/{self.name}/{host}.sock"))

    def get(self, host, path):
        connection = UnixConnection(self.socket(host), 15)
        connection.request("GET", path)
        text = connection.getresponse().read().decode()
        connection.close()
        return text

    def show(self, name, *more):
        """Fields that a command prints. The list names the command without the arguments in `more`."""
        done = self.run(*name.split(), *more)
        try:
            value = json.loads(done.stdout)
        except ValueError:
            return
        for field in fields_of(value):
            yield f"output selvage {name} {field}"

    def events(self):
        """Fields of the first events that `selvage watch` prints."""
        watch = subprocess.Popen(
            [self.binary, "watch", "--revision", "1", "-o", "json", "--lab", self.name], stdout=subprocess.PIPE, text=True)
        timer = threading.Timer(5, watch.kill)
        timer.start()
        lines = [watch.stdout.readline() for _ in range(3)]
        timer.cancel()
        watch.kill()
        watch.communicate()
        for line in filter(None, lines):
            event = json.loads(line)
            # The fields of objects are listed with `selvage get`.
            event["object"] = {"name": event.get("object", {}).get("name", "")}
            yield from (f"output selvage watch {field}" for field in fields_of(event))

    def connection(self):
        """A tracked TCP connection, as `selvage state end` takes it."""
        return wait_for(lambda: re.search(r"tcp [\d.:]+ > [\d.:]+", self.run("state", "list").stdout), 30, "a connection")[0]

    def configuration(self):
        """Output that depends on the configuration alone."""
        paper, saved = str(here / "paper.yaml"), f"{self.directory}/snapshot"
        yield from self.show("diff -o json", paper)
        yield from self.show("diff -o json", str(here / "lab.yaml"))
        yield from self.show("apply -o json", paper, "--wait")
        for kind in KINDS:
            yield from self.show(f"get {kind} -o json")
        yield from self.show("get port -o json", "paper/web/vm1")
        leases = wait_for(lambda: json.loads(self.run("get", "leases", "-o", "json").stdout or "[]"), 30, "a lease")
        yield from (f"output selvage get leases -o json {field}" for field in fields_of(leases))
        yield from self.show("cluster token -o json")
        yield from self.show("cluster token --list -o json")
        yield from self.show("cluster keys create -o json", "reader", "--days", "1")
        yield from self.show("cluster keys list -o json")
        yield from self.show("cluster certs -o json")
        self.run("cluster", "snapshot", "save", saved)
        done = subprocess.run([self.binary, "cluster", "snapshot", "inspect", saved, "-o", "json"], capture_output=True, timeout=10)
        yield from (f"output selvage cluster snapshot inspect -o json {field}" for field in fields_of(json.loads(done.stdout)))
        yield from self.show("lab check --json")
        yield from self.show("state end -o json", self.connection(), "--tenant", "acme")
        yield from self.show("reach -o json", "--tenant", "acme")
        yield from self.show("doctor -o json")
        wait_for(lambda: json.loads(self.run("observe", "acme/web/vm1", "tcp", "--json").stdout)["items"], 30, "observed packets")
        yield from self.show("observe -o json", "acme/web/vm1", "tcp")
        # Caveats depend on the traffic, and remaining roles on the state of BGP sessions. Some host's leadership would always move.
        yield from (line for line in self.show("suggest -o json", "acme/web/vm1", "--seconds", "1") if "caveats[]" not in line)
        for host in "h1", "h2", "h3":
            yield from (line for line in self.show("drain -o json", host, "--dry-run") if "remaining[]" not in line)
        for name, *more in ("attach", "acme/web"), ("detach", "acme/web"):
            yield from self.show(f"{name} -o json", *more, "--socket", self.socket("h1"))
        subprocess.run([self.binary, "lab", "exec", "--lab", self.name, "h1", "--", *"ip link add spare up type veth".split()], check=True)
        self.run("bind", "acme/web/spare", "h1", "spare", "--wait", "--wait-seconds", "1")
        self.run("unbind", "acme/web/spare", "--wait")
        yield from self.show("release -o json", "h1", "spare")
        # A host differs from itself only if a row changes between the two reads.
        yield from (line for line in self.show("state diff --json", "h1", "h1") if not re.search(r"only\w+\[\]", line))
        yield from events_of(self.get("h1", "/v1/watch?revision=1&seconds=0"))
        yield from self.events()

    def services(self):
        """Output about the objects of services.yaml. Only h1 is asked, because h3 is partitioned."""
        def ask(*arguments):
            command = [self.binary, *arguments, "-o", "json", "--socket", self.socket("h1")]
            # Repeated while h1 and h2 elect a leader.
            return wait_for(lambda: (done := subprocess.run(command, capture_output=True, timeout=60)).returncode == 0 and done.stdout,
                            60, " ".join(arguments), pause=0.5)

        ask("apply", str(here / "services.yaml"))
        for kind in "protections vip-objects kubernetes-clusters bridges routers ports pools workloads routes vips published".split():
            yield from (f"output selvage get {kind} -o json {field}" for field in fields_of(json.loads(ask("get", kind, "--tenant", "home"))))
        yield from (f"output selvage find -o json {field}" for field in fields_of(json.loads(ask("find", "home/web/vm"))))

    def state(self):
        """Output that depends on time and traffic."""
        for tool in "flows --all", "state list", "state peers", "rules", "datapath", "tunnels", "bgp status", "status", "lab status":
            yield from self.show(f"{tool} --json")
        yield from self.show("trace --json", "acme/web/chained", "icmp to 10.0.1.11")
        yield from self.show("member -o json", "acme/www")
        for host in "h1", "h2", "h3":
            yield from self.agreement(host)
            yield from metrics(self.get(host, "/metrics"))
            for tool in "status", "flows", "datapath", "state", "replication", "tunnels", "uplinks", "rules":
                answer = json.loads(self.get(host, f"/v1/node/{tool}"))
                yield from (f"answer GET /v1/node/{tool} 200 {field}" for field in fields_of(answer))
        answer = json.loads(self.get("h1", "/v1/node/trace?host=h2&port=acme/web/chained&packet=icmp%20to%2010.0.1.11"))
        yield from (f"answer GET /v1/node/trace 200 {field}" for field in fields_of(answer))

    def agreement(self, host):
        """Cluster status as one host sees it, with the exit statuses."""
        for name in "cluster list", "cluster status":
            done = subprocess.run(
                [self.binary, *name.split(), "-o", "json", "--socket", self.socket(host)], capture_output=True, timeout=30)
            if not done.stdout:
                continue
            value = json.loads(done.stdout)
            yield from (f"output selvage {name} -o json {field}" for field in fields_of(value))
            if name == "cluster status" and not value.get("leader"):
                yield f"exit selvage cluster status without a leader = {done.returncode}"
            elif name == "cluster status" and value["alarms"]:
                yield f"exit selvage cluster status with an alarm = {done.returncode}"
            elif name == "cluster list" and not any(node["isLeader"] for node in value):
                yield f"exit selvage cluster list without a leader = {done.returncode}"

    def partition(self):
        """Isolates h3, which then reports that it has no leader, and the others that they can't reach it."""
        self.run("lab", "partition", "h3", "h1,h2")


# MARK: - The list

def free_port():
    """The first of two adjacent free ports."""
    while True:
        with socket.socket() as first, socket.socket() as second:
            first.bind(("127.0.0.1", 0))
            port = first.getsockname()[1]
            try:
                second.bind(("127.0.0.1", port + 1))
                return port
            except (OSError, OverflowError):
                continue


def of_node(binary, directory, released):
    """Facts from a single node. Manifest lines that errors no longer list are tried one by one."""
    cluster = Cluster(binary, directory, free_port())
    cluster.found("n1")
    try:
        facts = set(api(cluster.get("n1", "/v1/openapi.json")[1]))
        for what, manifests in ("manifest", Manifests(cluster)), ("manifest (underlay)", Underlays(binary, directory)):
            facts.update(manifests.walk())
            own = {line for line in released if line.startswith("manifest") and line.startswith("manifest (") == ("(" in what)}
            facts.update(line for line in own - facts if manifests.holds(line))
        facts.update(exits(cluster, directory))
        facts.update(events_of(cluster.get("n1", "/v1/watch?revision=1&seconds=0")[1].decode()))
        facts.update(problems(cluster))
        facts.update(undocumented_parameters(cluster))
    finally:
        cluster.stop()
    return facts


def of_lab(binary, directory, released):
    """Facts from a lab, collected until all released ones were seen or the time is over."""
    lab = Lab(binary, directory)
    try:
        lab.up()
        facts = set(lab.configuration())
        lab.partition()
        wanted = {line for line in released if re.match(r"output|metric|label|answer GET /v1/node/|exit selvage cluster \w+ with", line)}
        wanted -= {line for line in released if re.match(r"answer GET /v1/node/\w+ (\d+ application|200 any)", line)}
        wanted -= {line for line in released if OF_CHANGES.match(line) or line.startswith(("output selvage get ", "output selvage find "))}
        described = {plain(line) for line in api(json.loads(lab.get("h1", "/v1/openapi.json")))}
        wanted = {line for line in wanted if not keeps(line, described)}
        end = time.monotonic() + (CHECK_SECONDS if released else WRITE_SECONDS)
        while time.monotonic() < end:
            # Connections expire within seconds, so each round makes new ones.
            lab.run("lab", "check")
            facts.update(lab.state())
            if released and all(keeps(line, facts) for line in wanted):
                break
        facts.update(lab.services())
    finally:
        lab.down()
    return facts


def of_changes(binary, directory, _):
    """JSON output of the commands that change a cluster, from founding it to restoring it."""
    work = tempfile.mkdtemp(dir=directory)
    cluster = Cluster(binary, work)
    manifest, saved = f"{work}/net.yaml", f"{work}/snapshot"
    pathlib.Path(manifest).write_text(
        "hosts: { h1: { address: 192.0.2.11 }, h2: { address: 192.0.2.12 } }\n"
        "tenants: { far: { bridges: { default: { subnet: 10.0.1.0/24, ports: [spare] } } } }\n")
    facts = set()

    def show(name, *more, node="n1"):
        arguments = [*name.split(), *more, "-o", "json"]
        # A node refuses while the change before is under way.
        text = wait_for(lambda: cluster.ask(node, *arguments), 30, name) if node else cluster.run(*arguments)
        fields = (field for field in fields_of(json.loads(text)) if not field.startswith(TRANSIENT))
        facts.update(f"output selvage {name} -o json {field}" for field in fields)

    def place(name):
        cluster.next_port = free_port()
        return cluster.place(name)

    def has_role(role):
        return cluster.roles("n1").get("n2") == role and not cluster.status("n1").get("isChanging")

    try:
        show("check", manifest, node=None)
        show("cluster init", *place("n1"), node=None)
        cluster.start("n1")
        wait_for(lambda: cluster.ask("n1", "apply", manifest), 20, "the first change")
        show("bind", "far/default/spare", "h1", "tap0")
        show("describe", "port", "far/default/spare")
        show("topology")
        show("export")
        show("migrate", "far/default/spare", "h2")
        show("unbind", "far/default/spare")
        show("delete", "bridge", "far/default", "--cascade")
        trial = str(json.loads(cluster.ask("n1", "apply", manifest, "--confirm", "600", "-o", "json"))["revision"])
        show("history")
        show("confirm", trial)
        show("undo", trial)
        cluster.ask("n1", "cluster", "keys", "create", "reader")
        show("cluster keys delete", "reader")
        pathlib.Path(work, "key").write_text(cluster.ask("n1", "cluster", "keys", "create", "remote"))
        server = ["--server", f"127.0.0.1:{cluster.ports['n1'][1]}", "--ca", f"{cluster.data('n1')}/authorities.pem", "--access-key", f"{work}/key"]
        chosen = subprocess.check_output([binary, "use", *server, "-o", "json"], env={**os.environ, "HOME": work, "XDG_CONFIG_HOME": work})
        facts.update(f"output selvage use -o json {field}" for field in fields_of(json.loads(chosen)))
        for name, *more in ("remote add", "ci", *server), ("remote list",), ("remote remove", "ci"):
            text = subprocess.check_output([binary, *name.split(), *more, "-o", "json"], env={**os.environ, "HOME": work, "XDG_CONFIG_HOME": work})
            facts.update(f"output selvage {name} -o json {field}" for field in fields_of(json.loads(text)))
        show("create", "pool", "far/www")
        show("set", "pool", "far/www", "persistence=60")
        show("add", "pool", "far/www", "members", "10.0.1.11")
        show("remove", "pool", "far/www", "members", "10.0.1.11")
        edit = [binary, "edit", "pool", "far/www", "-o", "json", "--socket", cluster.socket("n1")]
        text = subprocess.check_output(edit, env={**os.environ, "VISUAL": "sed -i s/60/90/"}, stdin=subprocess.DEVNULL)
        facts.update(f"output selvage edit -o json {field}" for field in fields_of(json.loads(text)) if not field.startswith(TRANSIENT))
        show("rename", "pool", "far/www", "web")
        levels = json.loads(cluster.ask("n1", "log-level", "-o", "json"))
        facts.update(f"output selvage log-level -o json {field}" for field in fields_of(levels["n1"], "*"))
        show("undrain", "h1")
        show("cluster snapshot save", saved)
        show("cluster upgrade", "--yes")
        show("cluster join", cluster.ask("n1", "cluster", "token", "--role", "learner"), *place("n2"), node=None)
        cluster.start("n2")
        wait_for(lambda: has_role("learner") and cluster.get("n2", "/readyz")[0] == 200, 30, "a second node")
        show("cluster promote", "n2")
        wait_for(lambda: has_role("voter"), 30, "a second voter")
        cluster.ask("n2", "cluster", "keys", "create", "through-n2")
        show("cluster transfer", "n2")
        show("cluster transfer", "n1")
        show("cluster demote", "n2")
        wait_for(lambda: has_role("learner"), 30, "a learner")
        show("cluster remove", "n2", "--yes")
        show("cluster revoke", "n2", "--yes")
        cluster.stop()
        identity = json.loads(pathlib.Path(cluster.data("n1"), "node.json").read_text())
        show("cluster recover", "--data", cluster.data("n1"), "--cluster", identity["cluster"], "--force", node=None)
        show("cluster renumber", "n1=127.0.0.2", "--data", cluster.data("n1"), "--any-address", node=None)
        show("cluster snapshot restore", saved, *place("n3"), node=None)
    finally:
        cluster.stop()
    return facts


def gather(binary, released=frozenset()):
    """The whole list of a binary."""
    directory = tempfile.mkdtemp(prefix="selvage-surface-")
    try:
        with concurrent.futures.ThreadPoolExecutor() as pool:
            parts = [pool.submit(part, binary, directory, released) for part in (of_lab, of_node, of_changes)]
            return command_line(binary).union(*(part.result() for part in parts))
    finally:
        shutil.rmtree(directory)


def plain(line):
    """A line without the names of path parameters, which nobody sends."""
    return re.sub(r"\{[^}]*\}", "{}", line)


def keeps(line, facts):
    """Whether a promise is kept, by the same line or by one that promises more."""
    if line in facts or f"{line} always" in facts:
        return True
    # An object with any keys may have got a list of its keys.
    if "*" in line and line.startswith(("request ", "answer ")):
        pattern = re.compile(re.escape(line).replace(r"\*", r"[\w-]+") + "( always)?")
        return any(pattern.fullmatch(fact) for fact in facts)
    if not (asked := re.fullmatch(r"(.* = )(-?[\d.]+) to (-?[\d.]+)", line)):
        return False
    ranges = (re.fullmatch(r"(-?[\d.]+) to (-?[\d.]+)", fact.removeprefix(asked[1])) for fact in facts if fact.startswith(asked[1]))
    return any(one and float(one[1]) <= float(asked[2]) and float(one[2]) >= float(asked[3]) for one in ranges)


def is_new_demand(line, released):
    """Whether a `needs` line breaks callers: its command, route or object was released without it."""
    if line in released:
        return False
    words = line.split(" ")
    if words[1] == "selvage":
        place = next(i for i, word in enumerate(words) if word.startswith("-") or word.isdecimal())
        return "command " + " ".join(words[1:place]) in released
    route, field = " ".join(words[1:3]), words[3]
    if "." not in field:
        return f"route {route}" in released
    above = f"request {route} {field.rpartition('.')[0]}"
    return any(known.startswith((above + ".", above + " ")) for known in released)


def unasked(facts):
    """Commands with JSON output that Lab doesn't run."""
    for line in sorted(facts):
        if found := re.fullmatch(r"(?:option|flag) (selvage .*) (?:--json|--output)", line):
            if not any(fact.startswith(f"output {found[1]} ") for fact in facts):
                yield found[1]


def write(binary):
    facts = gather(binary)
    version = subprocess.run([binary, "--version"], capture_output=True, text=True, check=True).stdout.strip()
    facts.update(chart(subprocess.check_output(["git", "show", f"{VERSIONS[version]}:{CHART_VALUES}"], cwd=here, text=True)))
    print(f"# The interface of Selvage {version}, printed by `surface.py write`. The next release keeps it: `surface.py check`.")
    print("\n".join(sorted(facts)))
    for command in unasked(facts):
        print(f"{command}: prints JSON that surface.py doesn't read: add the command to Lab", file=sys.stderr)


def listed(version):
    """The list of a release."""
    lines = (here / f"{version}.txt").read_text().splitlines()
    return {plain(line) for line in lines if line and not line.startswith("#")}


def deliberate_breaks():
    """The entries of breaks.txt: the lines of the list that each one breaks, by its title."""
    entries = re.findall(r"^([^#\s].*)\n((?: +\S.*\n)*)", (here / "breaks.txt").read_text(), re.MULTILINE)
    return {title: [line.strip() for line in lines.splitlines()] for title, lines in entries}


def check(binary):
    released = listed(next(iter(VERSIONS)))
    deliberate = {plain(line) for lines in deliberate_breaks().values() for line in lines}
    facts = {plain(line) for line in gather(binary, released - deliberate)}
    facts.update(chart((here.parents[2] / CHART_VALUES).read_text()))
    facts.update(line for line in released - facts if is_hidden_option(binary, line))
    promises = {line for line in released if not line.startswith("needs ")}
    broken = [(line, "gone") for line in promises if not keeps(line, facts)]
    demands = [line for line in facts if line.startswith("needs ")]
    broken += [(line, "new") for line in demands if is_new_demand(line, released)]
    stale = deliberate - {line for line, _ in broken}
    broken = [(line, what) for line, what in broken if line not in deliberate]
    for line, what in sorted(broken):
        print(f"{what}: {line}\n    {REACTIONS[line.split(' ', 1)[0]]}")
    for line in sorted(stale):
        print(f"stale: {line}\n    breaks.txt lists it, but it isn't broken: delete that line")
    more = sorted(line for line in facts - released if not line.startswith("needs "))
    if more:
        print(f"new since the last release, which is fine: {len(more)}")
        print("\n".join(f"    {line}" for line in more[:20] + ["..."] * (len(more) > 20)))
        print("the next release lists them: Tests/Compatibility/Surface/surface.py write BINARY >Tests/Compatibility/Surface/VERSION.txt")
    print(f"{len(promises - deliberate) - sum(what == 'gone' for _, what in broken)} passed, {len(broken) + len(stale)} failed")
    return 1 if broken or stale else 0


if __name__ == "__main__":
    if len(sys.argv) != 3 or sys.argv[1] not in ("write", "check"):
        sys.exit(__doc__)
    # Labs and nodes are ended on the way out.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    program = os.path.abspath(sys.argv[2])
    sys.exit(write(program) if sys.argv[1] == "write" else check(program))
