"""Makes variants of the container image."""
import hashlib
import io
import json
import platform
import re
import tarfile
import tempfile
from pathlib import Path

from testbed import run


def add_file(archive, name, data):
    member = tarfile.TarInfo(name)
    member.size, member.mode = len(data), 0o755
    archive.addfile(member, io.BytesIO(data))


def copy_image(image, target, change):
    """`change` gets the new archive, its manifest and the image's configuration."""
    with tarfile.open(image) as old, tarfile.open(target, "w") as new:
        [manifest] = json.load(old.extractfile("manifest.json"))
        configuration = json.load(old.extractfile(manifest["Config"]))
        for name in manifest["Layers"]:
            add_file(new, name, old.extractfile(name).read())
        change(new, manifest, configuration)
        add_file(new, "config.json", json.dumps(configuration).encode())
        add_file(new, "manifest.json", json.dumps([manifest | {"Config": "config.json"}]).encode())
    return target


def with_binary(image, binary, target):
    """Adds a layer with a dynamically linked binary and its libraries. The image gets the binary's version as its tag."""
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as archive:
        add_file(archive, "usr/bin/selvage", Path(binary).read_bytes())
        for library in re.findall(r"=> (/\S+)", run("ldd", binary)):
            add_file(archive, library.lstrip("/"), Path(library).read_bytes())

    def add_layer(archive, manifest, configuration):
        configuration["rootfs"]["diff_ids"].append(f"sha256:{hashlib.sha256(layer.getvalue()).hexdigest()}")
        configuration.pop("history", None)
        manifest["Layers"].append(f"layer-{len(manifest['Layers'])}.tar")
        manifest["RepoTags"] = [f"localhost/selvage:{run(binary, '--version')}"]
        add_file(archive, manifest["Layers"][-1], layer.getvalue())

    return copy_image(image, target, add_layer)


def with_other_architecture(image, target):
    """An OCI archive that claims to be for another CPU, and can't start on any."""
    with tempfile.TemporaryDirectory() as layout:
        run("tar", "-xf", image, "-C", layout)
        name = f"{layout}:{run('umoci', 'list', '--layout', layout)}"
        other = "amd64" if platform.machine() == "aarch64" else "arm64"
        run("umoci", "config", "--image", name, "--architecture", other)
        run("umoci", "insert", "--image", name, "--whiteout", "/usr/bin/selvage")
        run("tar", "-cf", target, "-C", layout, "oci-layout", "index.json", "blobs")
    return target
