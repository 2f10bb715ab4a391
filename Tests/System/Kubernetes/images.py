"""Makes variants of the container image."""
import hashlib
import io
import json
import platform
import re
import shutil
import subprocess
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


def with_files(image: Path, files: dict[str, str], name: str, target: Path, **settings: object) -> Path:
    """Adds a layer. `files` maps its paths to those of this computer. The copy is called `name`, and has these settings."""
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as archive:
        for path, source in files.items():
            add_file(archive, path.lstrip("/"), Path(source).read_bytes())

    def add_layer(archive, manifest, configuration):
        configuration["rootfs"]["diff_ids"].append(f"sha256:{hashlib.sha256(layer.getvalue()).hexdigest()}")
        configuration.pop("history", None)
        configuration["config"] |= settings
        manifest["Layers"].append(f"layer-{len(manifest['Layers'])}.tar")
        manifest["RepoTags"] = [name]
        add_file(archive, manifest["Layers"][-1], layer.getvalue())

    return copy_image(image, target, add_layer)


def libraries_of(program: str) -> dict[str, str]:
    # ldd fails for a static program.
    listing = subprocess.run(["ldd", program], capture_output=True, text=True, check=False).stdout
    return {path: path for path in re.findall(r"=> (/\S+)", listing)}


def with_binary(image, binary, target):
    """Adds a layer with a dynamically linked binary and its libraries. The image gets the binary's version as its tag."""
    return with_files(image, {"/usr/bin/selvage": binary} | libraries_of(binary), f"localhost/selvage:{run(binary, '--version')}", target)


def of_program(base: Path, program: str, name: str, target: Path) -> Path:
    """An image that runs a program of this computer."""
    source, path = shutil.which(program) or program, f"/bin/{program}"
    # A position-independent Go program needs the loader even without libraries, and then ldd doesn't name it.
    [loader] = re.findall(r"(?m)^\s*(/\S+) \(", run("ldd", "/bin/sh"))
    return with_files(base, {path: source, loader: loader} | libraries_of(source), name, target, Entrypoint=[path], Cmd=[], Env=["PATH=/bin"])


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
