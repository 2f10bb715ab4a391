"""A small Kubernetes client. Starting kubectl costs as much CPU time as a hundred requests."""
import http.client
import json
import os
import select
import ssl
import threading
from urllib.parse import urlencode

from cluster import Refused

SERVER_ADDRESS = os.environ.get("CONTROL_PLANE", "192.0.2.1")
SERVER = f"{SERVER_ADDRESS}:6443"
CNP, CNP_GROUP, CNP_VERSION = "clusternetworkpolicies", "policy.networking.k8s.io", "v1alpha2"
CRDS = "customresourcedefinitions"
GROUPS = {
    "apiextensions.k8s.io/v1": [CRDS],
    "apps/v1": ["daemonsets", "deployments", "replicasets"],
    "batch/v1": ["jobs"],
    "discovery.k8s.io/v1": ["endpointslices"],
    "networking.k8s.io/v1": ["networkpolicies"],
    f"{CNP_GROUP}/{CNP_VERSION}": [CNP],
    "rbac.authorization.k8s.io/v1": ["clusterroles", "clusterrolebindings"],
}
CLUSTER_SCOPED = {"nodes", "namespaces", "clusterroles", "clusterrolebindings", CNP, CRDS}


def path(resource, namespace, name=""):
    root = next((f"/apis/{group}" for group, resources in GROUPS.items() if resource in resources), "/api/v1")
    scope = f"/namespaces/{namespace}" if namespace and resource not in CLUSTER_SCOPED else ""
    return f"{root}{scope}/{resource}/{name}".rstrip("/")


def is_ready(item):
    return any(c["type"] == "Ready" and c["status"] == "True" for c in item["status"].get("conditions", []))


class API(threading.local):
    """Each thread has its own connection. A name may include a subresource, as in `web/status`."""

    def __init__(self, authority, token):
        self.token = token
        self.connection = http.client.HTTPSConnection(SERVER, timeout=60, context=ssl.create_default_context(cafile=authority))

    def request(self, method, target, body=None):
        # An idle connection is readable only if the server has closed it.
        if self.connection.sock:
            poll = select.poll()
            poll.register(self.connection.sock, select.POLLIN)
            if poll.poll(0):
                self.connection.close()
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        try:
            self.connection.request(method, target, body and json.dumps(body).encode(),
                                    {"Authorization": f"Bearer {self.token}", "Content-Type": kind})
            reply = self.connection.getresponse()
            text = reply.read().decode()
        except (OSError, http.client.HTTPException):
            self.connection.close()
            raise
        if reply.status >= 300:
            raise Refused(reply.status, f"{method} {target}: {text[:600]}")
        return json.loads(text) if "json" in reply.headers.get("Content-Type", "") else text

    def get(self, resource, name, namespace="default"):
        return self.request("GET", path(resource, namespace, name))

    def list(self, resource, namespace=None, labels="", fields=""):
        query = urlencode({"labelSelector": labels, "fieldSelector": fields})
        return self.request("GET", f"{path(resource, namespace)}?{query}")["items"] or []

    def create(self, resource, body, namespace="default"):
        return self.request("POST", f"{path(resource, namespace)}?fieldValidation=Strict", body)

    def ensure(self, resource, body, namespace="default"):
        """Creates the object unless its name is taken."""
        try:
            self.create(resource, body, namespace)
        except Refused as error:
            if error.code != http.client.CONFLICT:
                raise

    def patch(self, resource, name, body, namespace="default"):
        return self.request("PATCH", f"{path(resource, namespace, name)}?fieldValidation=Strict", body)

    def replace_spec(self, resource, name, spec, namespace="default"):
        self.request("PUT", path(resource, namespace, name), self.get(resource, name, namespace) | {"spec": spec})

    def delete(self, resource, name, namespace="default", **options):
        try:
            self.request("DELETE", path(resource, namespace, name), options or None)
        except Refused as error:
            if error.code != http.client.NOT_FOUND:
                raise

    def set_labels(self, resource, name, labels, namespace="default"):
        former = self.get(resource, name, namespace)["metadata"].get("labels", {})
        if former != labels:
            self.patch(resource, name, {"metadata": {"labels": dict.fromkeys(former) | labels}}, namespace)
