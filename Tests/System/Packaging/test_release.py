"""What the release workflow pushes to a registry can be installed."""

from harness.scripts import Script
from pytest import mark

pytestmark = [mark.kubernetes, mark.alone, mark.needs("root", "containerd", "runc", "busybox", "nft", "iptables")]


@mark.userspace
@mark.needs("podman", "docker-registry", "umoci")
@mark.timeout(1200, func_only=True)
def test_the_published_chart_and_image_install():
    Script("Kubernetes/run.py", "published", "test_published.py").run()
