"""Faults that make a host slow or briefly silent. Each lasts for the body of its `with` statement."""

import contextlib
import os
import signal
import subprocess


@contextlib.contextmanager
def paused_nodes(lan, *hosts):
    """The hosts' kernels keep running."""
    try:
        for host in hosts:
            lan.processes[host].send_signal(signal.SIGSTOP)
        yield
    finally:
        for host in hosts:
            lan.processes[host].send_signal(signal.SIGCONT)


@contextlib.contextmanager
def total_loss(host):
    """The switch drops all packets from and to a host, whose NIC keeps its carrier."""
    subprocess.run(["ip", "link", "set", f"to-{host}", "nomaster"], check=True)
    try:
        yield
    finally:
        subprocess.run(["ip", "link", "set", f"to-{host}", "master", "switch"], check=True)


@contextlib.contextmanager
def cpu_starvation(processes_per_cpu=20):
    count = processes_per_cpu * len(os.sched_getaffinity(0))
    processes = []
    try:
        # They also end if the test is killed.
        command = ["setpriv", "--pdeathsig", "KILL", "sh", "-c", "while :; do :; done"]
        processes.extend(subprocess.Popen(command) for _ in range(count))
        yield
    finally:
        for process in processes:
            process.kill()
        for process in processes:
            process.wait()
