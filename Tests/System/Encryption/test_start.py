"""What `cluster init` and `cluster join` say about encryption."""

import subprocess

from harness.lan import sh
from harness.waiting import wait_until
from pytest import mark

pytestmark = mark.encryption


def warnings(lan, name, *arguments):
    options = lan.place(name)
    done = subprocess.run(lan.places[name].command(lan.binary, "cluster", *arguments, *options), capture_output=True, text=True, check=True)
    return [line for line in done.stderr.splitlines() if "warning" in line]


def test_init_warns_unless_the_operator_has_chosen(lan):
    [warning] = warnings(lan, "n1", "init")
    assert "unencrypted" in warning
    assert warnings(lan, "n2", "init", "--no-encrypt") == warnings(lan, "n3", "init", "--encrypt") == []


def test_join_warns_of_a_closed_port_and_succeeds(lan):
    def close_port(name):
        lan.place(name)
        sh(lan.places[name], "nft 'add table ip test; add chain ip test in { type filter hook input priority 0; }; add rule ip test in udp dport 7422 drop'")

    def join(name):
        return warnings(lan, name, "join", lan.ask("n1", "cluster", "token", "--role", "learner"))

    lan.found("n1", "--encrypt")
    wait_until(lan.leader, "a leader")
    assert join("n2") == []
    close_port("n3")
    [warning] = join("n3")
    assert "UDP port 7422" in warning and "from n1 don't reach it on n3" in warning
    close_port("n1")
    [warning] = join("n4")
    assert "from n4 don't reach it on n1" in warning
