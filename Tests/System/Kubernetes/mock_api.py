"""As much of an API server as the controller uses, with faults that a real one doesn't produce on demand."""
import collections
import contextlib
import http.server
import json
import ssl
import threading
import time
import uuid
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

from api import CLUSTER_SCOPED, CNP, CNP_GROUP, CRDS
from testbed import run

PORT = 6443
# Faults of a resource: each request fails, or is forbidden; a list's second page fails, has expired, or breaks off.
DOWN, FORBIDDEN, FAILED_PAGE, EXPIRED_PAGE, CUT_PAGE = "down", "forbidden", "a failed page", "an expired page", "a truncated page"


class MockAPI(http.server.ThreadingHTTPServer):
    """Tests call its methods directly. They are named like those of `api.API`."""

    def __init__(self, place, directory, has_intermediate_ca=False):
        address = place.addresses[4]
        super().__init__((address, PORT), Handler, bind_and_activate=False)
        self.objects, self.history = collections.defaultdict(dict), collections.defaultdict(list)
        # By resource: the oldest version that can be watched, the current fault, and the number of requests that met a fault.
        self.oldest, self.faults, self.failures = collections.Counter(), {}, collections.Counter()
        self.changed, self.events, self.token, self.lists = threading.Condition(), [], "first", 0
        self.kubeconfig, self.token_file = Path(directory, "k8s.conf"), Path(directory, "token")

        def issue(name, issuer, *options):
            files = Path(directory, f"{name}.crt"), Path(directory, f"{name}.key")
            run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}",
                "-out", files[0], "-keyout", files[1], *(["-CA", issuer[0], "-CAkey", issuer[1]] if issuer else []), *options)
            return files

        authority = issue("api-root", None)
        if has_intermediate_ca:
            authority = issue("api-intermediate", authority)
        certificate, key = issue("api", authority, "-addext", f"subjectAltName=IP:{address},DNS:kubernetes.default.svc")
        self.token_file.write_text(self.token)
        self.kubeconfig.write_text(json.dumps({
            "clusters": [{"name": "mock", "cluster": {"server": f"https://{address}:{PORT}", "certificate-authority": authority[0].name}}],
            "users": [{"name": "mock", "user": {"tokenFile": self.token_file.name}}],
            "contexts": [{"name": "mock", "context": {"cluster": "mock", "user": "mock"}}], "current-context": "mock"}))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)
        self.socket.close()
        # Each address of the place stands for one API server.
        self.socket = context.wrap_socket(place.listen("0.0.0.0", PORT, "TCP"), server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    @contextlib.contextmanager
    def changing(self):
        """Watches see the changes of the block at once, when it ends."""
        with self.changed:
            yield
            self.changed.notify_all()

    def record(self, resource, kind, item):
        with self.changing():
            item["metadata"]["resourceVersion"] = str(len(self.history[resource]) + 1)
            self.history[resource].append(json.dumps({"type": kind, "object": item}))

    def get(self, resource, name, namespace="default"):
        return self.objects[resource].get((namespace, name))

    def create(self, resource, body, namespace="default"):
        """Also replaces."""
        name, scope = body["metadata"]["name"], {} if resource in CLUSTER_SCOPED else {"namespace": namespace}
        with self.changing():
            kind = "MODIFIED" if self.get(resource, name, namespace) else "ADDED"
            item = self.objects[resource][namespace, name] = body | {"metadata": {"uid": str(uuid.uuid4())} | scope | body["metadata"]}
            self.record(resource, kind, item)
        return item

    def delete(self, resource, name, namespace="default"):
        with self.changing():
            self.record(resource, "DELETED", self.objects[resource].pop((namespace, name)))

    def replace_spec(self, resource, name, spec, namespace="default"):
        self.create(resource, self.get(resource, name, namespace) | {"spec": spec}, namespace)

    def set_labels(self, resource, name, labels, namespace="default"):
        item = self.get(resource, name, namespace)
        self.create(resource, item | {"metadata": item["metadata"] | {"labels": labels}}, namespace)

    def await_probe(self):
        """Waits until the controller has seen the present revision."""
        with self.changed:
            lists = self.lists
            assert self.changed.wait_for(lambda: self.lists > lists + 1, 30)

    def restore(self, backup):
        """Returns to a deep copy of `objects` and `history`. Like a real server, it leaves later watches silent."""
        with self.changing():
            self.objects, self.history = backup

    def compact(self, resource):
        """Ends the watches with 410 Gone."""
        with self.changing():
            self.record(resource, "BOOKMARK", {"metadata": {}})
            self.oldest[resource] = len(self.history[resource])


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def handle(self):
        with contextlib.suppress(OSError):
            super().handle()

    def log_message(self, *_):
        pass

    def reply(self, status, body=None, is_cut=False):
        data = json.dumps(body or {"kind": "Status", "code": status, "message": self.responses[status][0]}).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(data)))
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(data[:len(data) // 2] if is_cut else data)

    def refusal(self, resource):
        if self.headers["Authorization"] != f"Bearer {self.server.token}":
            return 401
        if self.path.startswith(f"/apis/{CNP_GROUP}") and not self.is_served():
            return 404
        return {DOWN: 503, FORBIDDEN: 403}.get(self.server.faults.get(resource))

    def versions(self):
        """The versions of ClusterNetworkPolicy, which is the only custom resource."""
        return [version["name"] for crd in list(self.server.objects[CRDS].values()) for version in crd["spec"]["versions"]]

    def is_served(self):
        asked = urlsplit(self.path).path.split("/")[3:4]
        return asked[0] in self.versions() if asked else bool(self.versions())

    def do_GET(self):
        url = urlsplit(self.path)
        resource, query = url.path.split("/")[-1], dict(parse_qsl(url.query))
        if status := self.refusal(resource):
            self.server.failures[resource] += 1
            self.reply(status)
        elif resource == CNP_GROUP:
            self.reply(200, {"versions": [{"version": version} for version in self.versions()]})
        elif resource in self.versions():
            self.reply(200, {"resources": [{"name": CNP}]})
        elif "watch" in query:
            self.watch(resource, int(query["resourceVersion"]), time.monotonic() + int(query["timeoutSeconds"]))
        else:
            self.list(resource, query.get("continue"))

    def list(self, resource, token):
        """The first page has one object, and the second the rest."""
        api = self.server
        with api.changing():
            api.lists += 1
            items, version = list(api.objects[resource].values()), str(len(api.history[resource]))
        if not token:
            return self.reply(200, {"metadata": {"resourceVersion": version, "continue": version}, "items": items[:1]})
        if fault := api.faults.get(resource):
            api.failures[resource] += 1
        if fault in (FAILED_PAGE, EXPIRED_PAGE) or token != version:
            return self.reply(500 if fault == FAILED_PAGE else 410)
        return self.reply(200, {"metadata": {"resourceVersion": version}, "items": items[1:]}, is_cut=fault == CUT_PAGE)

    def watch(self, resource, version, end):
        def send(*lines):
            data = "".join(f"{line}\n" for line in lines).encode()
            self.wfile.write(b"%x\r\n%s\r\n" % (len(data), data))

        api = self.server
        self.send_response(200)
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        with api.changed:
            while time.monotonic() < end and not self.refusal(resource):
                if version < api.oldest[resource]:
                    send(json.dumps({"type": "ERROR", "object": {"kind": "Status", "code": 410, "message": "too old resource version"}}))
                    break
                if lines := api.history[resource][version:]:
                    send(*lines)
                    version += len(lines)
                api.changed.wait(end - time.monotonic())
        send()

    def body(self):
        return json.loads(self.rfile.read(int(self.headers["Content-Length"])))

    def do_POST(self):
        event = self.body()
        if not (status := self.refusal("events")):
            self.server.events.append(event)
        self.reply(status or 201)

    def do_PATCH(self):
        patch, (*_, namespace, resource, name, _) = self.body(), self.path.split("/")
        with self.server.changing():
            item = self.server.get(resource, name, namespace)
            if not (status := self.refusal(resource) if item else 404):
                self.server.create(resource, item | {"status": patch["status"]}, namespace)
        self.reply(status or 200)
