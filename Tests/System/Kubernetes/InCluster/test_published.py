"""A cluster that was installed from the registry to which Packaging/push-release has pushed."""
import json
import urllib.request

from chart import expect_network, in_pod
from networks import REGISTRY
from pytest import mark
from testbed import run

pytestmark = mark.modes("published")


def test_pods_run_the_published_image(k):
    version = run("selvage", "--version")
    images = {container["image"] for pod in k.testbed.selvage_pods() for container in pod["spec"]["containers"]}
    assert images == {f"{REGISTRY}/owner/selvage:{version}"}
    assert in_pod(k, "n2", "selvage", "--version") == version
    expect_network(k, "pods and nodes reach a Service")


def test_the_image_has_both_architectures():
    request = urllib.request.Request(f"https://{REGISTRY}/v2/owner/selvage/manifests/{run('selvage', '--version')}",
                                     headers={"Accept": "application/vnd.oci.image.index.v1+json"})
    with urllib.request.urlopen(request) as response:
        assert sorted(entry["platform"]["architecture"] for entry in json.load(response)["manifests"]) == ["amd64", "arm64"]
