#!/usr/bin/python3
"""Encrypted tunnels, watched at the switch.   encryption.py BINARY [SCENE...], or --list

Each scene has hosts in namespaces of its own. Under Tests/System/Guests/boot all scenes share the guests, one with each engine.
"""
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import scenes
from rig import Guest, LocalHost, Shell
from wire import Listener

# `sites` takes the guests' second cables away, so it comes last.
COMMON = ["switching", "obstacles", "keys", "restarts", "members", "forgeries", "ipv6", "sites"]
IN_NAMESPACES = [*COMMON, "missing"]
WITH_THREE_HOSTS = ("missing", "sites")


def play(name, listener, hosts):
    print(f"== {name}", flush=True)
    listener.take()
    try:
        getattr(scenes, name)(listener, *hosts)
    except BaseException:
        for host in hosts:
            log = host.log()
            print(f"-- {host.name}", *log.splitlines()[-15:], sep="\n", flush=True)
            if kept := os.environ.get("SELVAGE_TEST_LOGS"):
                Path(kept, f"{name}-{host.name}.log").write_text(log)
        raise
    for host in hosts:
        host.wipe()


def in_guests(names):
    Shell().run("mount -t tmpfs run /run")
    with ThreadPoolExecutor() as pool:
        hosts = list(pool.map(Guest, (1, 2), ("kernel", "userspace")))
    listener = Listener()
    for name in names:
        play(name, listener, hosts)
        for host in hosts:
            host.run("nft flush ruleset")
            # The machine remembers the path MTU of the last scene.
            host.machine.run("ip route flush cache")


def in_namespaces(binary, name):
    Shell().run(f"""mount -t tmpfs run /run; ln -s {os.path.abspath(binary)} /run/selvage; ip link set lo up
        for switch in underlay cable; do ip link add $switch up type bridge mcast_snooping 0; done""")
    os.environ["PATH"] = f"/run:{os.environ['PATH']}:/usr/sbin"
    play(name, Listener(), [LocalHost(n + 1, "userspace") for n in range(3 if name in WITH_THREE_HOSTS else 2)])


def apart(binary, name):
    enter = ["unshare", "--net", "--mount", "--pid", "--kill-child", "--mount-proc", *["--map-root-user"] * (os.getuid() != 0)]
    done = subprocess.run([*enter, sys.executable, "-B", __file__, binary, name], text=True, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, env=os.environ | {"SELVAGE_ISOLATED": "1"}, check=False)
    print(done.stdout, end="", flush=True)
    return done.returncode == 0


def main(binary, *names):
    if binary == "--list":
        return print(*IN_NAMESPACES)
    if "GUESTS" in os.environ:
        return in_guests(names or ["kernel", *COMMON])
    if "SELVAGE_ISOLATED" in os.environ:
        return in_namespaces(binary, *names)
    with ThreadPoolExecutor(3) as pool:
        results = list(pool.map(lambda name: apart(binary, name), names or IN_NAMESPACES))
    print(f"{sum(results)} of {len(results)} scenes passed")
    return not all(results)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
