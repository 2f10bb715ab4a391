"""Debian hosts in QEMU, with systemd, Debian's kernel and other network software."""

from harness.scripts import case, scripts
from pytest import mark


@mark.guests
@mark.long
@mark.alone
@mark.needs("root", "qemu-system-x86_64")
@scripts(
    # These three parts share one boot.
    case("Guests/run.sh", name="traffic-doctor-neighbors"),
    case("Guests/firmware.sh"),
    *(case("Guests/run.sh", part, name=part) for part in ("encryption", "mishaps", "tracking", "balancing", "adoption", "kubernetes")),
)
def test_in_qemu(script):
    script.run()
