# SPDX-License-Identifier: Apache-2.0
"""What all parts of the bench use: commands, network namespaces, clean-up, figures and failures."""
import contextlib, json, re, signal, statistics, subprocess, sys, time

RESULTS = []
FAILURES = []
CLEANUP = []


def run(*command, check=True, timeout=120, **extra):
    done = subprocess.run(command, capture_output=True, text=True, timeout=timeout, stdin=subprocess.DEVNULL, **extra)
    if check and done.returncode:
        raise RuntimeError(f"{' '.join(command)}: {done.stdout[-400:]} {done.stderr[-400:]}")
    return done.stdout


def wait_for(condition, seconds, what):
    end = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > end:
            raise RuntimeError(f"{what}: not ready after {seconds} s")
        time.sleep(0.02)


def inside(namespace, *command, **extra):
    return run("ip", "netns", "exec", namespace, *command, **extra)


def namespace(name):
    run("ip", "netns", "add", name)
    CLEANUP.append(lambda: run("ip", "netns", "del", name, check=False))
    run("ip", "-n", name, "link", "set", "lo", "up")
    for scope in ("all", "default"):
        inside(name, "sysctl", "-qw", f"net.ipv6.conf.{scope}.disable_ipv6=1", check=False)


def machine(name, switch, port, mac, address, gateway=None):
    namespace(name)
    run("ip", "link", "add", port, "netns", switch, "type", "veth", "peer", "name", "eth0", "netns", name)
    run("ip", "-n", name, "link", "set", "eth0", "address", mac)
    run("ip", "-n", name, "addr", "add", address, "dev", "eth0")
    run("ip", "-n", name, "link", "set", "eth0", "up")
    run("ip", "-n", switch, "link", "set", port, "up")
    if gateway:
        run("ip", "-n", name, "route", "add", "default", "via", gateway)


def reaches(a, address):
    return "1 received" in inside(a, "ping", "-c1", "-W1", address, check=False)


def daemon(command, log, **extra):
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT, **extra)

    def end():
        if process.poll() is None:
            process.send_signal(signal.SIGTERM)
            try:
                process.wait(5)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
    CLEANUP.append(end)
    return process


def clean_up(count=0):
    """Undoes the latest steps until `count` are left. A step that fails does not keep the others from running."""
    while len(CLEANUP) > count:
        with attempt("clean-up"):
            CLEANUP.pop()()


def rounds(runs, seconds):
    """Numbers the runs of a measurement. No further one begins after so many seconds: a slow machine takes fewer."""
    end = time.monotonic() + seconds
    for turn in range(runs):
        if turn and time.monotonic() > end:
            return
        yield turn


def note(text):
    print(text, file=sys.stderr, flush=True)


def failed(what, error):
    FAILURES.append(f"{what}: {' '.join(str(error).split()) or type(error).__name__}")
    note(f"  FAILED  {FAILURES[-1]}")


@contextlib.contextmanager
def attempt(what):
    """Records an error as a failure of the run and lets the run go on."""
    try:
        yield
    except Exception as error:
        failed(what, error if isinstance(error, RuntimeError) else f"{type(error).__name__}: {error}")


@contextlib.contextmanager
def stage(what):
    """An attempt that undoes what it set up, so that the next one finds no process, interface or tunnel port of it."""
    count = len(CLEANUP)
    with attempt(what):
        try:
            yield
        finally:
            clean_up(count)


@contextlib.contextmanager
def paused(processes):
    processes = list(processes)
    for process in processes:
        process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for process in processes:
            process.send_signal(signal.SIGCONT)


def middle(values):
    """The median, None without values."""
    values = list(values)
    return statistics.median(values) if values else None


def tcp(a, b, address, seconds, streams=1):
    """Gbit/s that arrive."""
    server = subprocess.Popen(["ip", "netns", "exec", b, "iperf3", "-s", "-1"], stdin=subprocess.DEVNULL,
                              stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        wait_for(lambda: ":5201" in inside(b, "ss", "-Hltn"), 5, "iperf3")
        out = json.loads(inside(a, "iperf3", "-c", address, "-t", str(seconds), "-P", str(streams), "-J", timeout=seconds + 30))
        return out["end"]["sum_received"]["bits_per_second"] / 1e9
    finally:
        server.kill()
        server.wait()


def busy(seconds=0.5):
    """Percent of the processors' time in use. While the bench measures nothing, other programs use it."""
    def read():
        times = [int(field) for field in open("/proc/stat").readline().split()[1:9]]
        return sum(times), times[3] + times[4]   # all, idle and waiting for disks

    total, idle = read()
    time.sleep(seconds)
    total_after, idle_after = read()
    return 100 * (1 - (idle_after - idle) / max(1, total_after - total))


def rss_mb(pid, part="VmRSS"):
    return int(re.search(part + r":\s+(\d+)", open(f"/proc/{pid}/status").read()).group(1)) / 1024


def result(name, value, unit, peer=None, peer_value=None, others=(), **more):
    """Adds a row. `others` are further peers: pairs of name and value. A peer without a value is left out, and so is any
    field that is None. A row without a value of ours is a failure."""
    if value is None:
        failed(name, "no value")
        return
    entry = {"name": name, "value": round(value, 4), "unit": unit}
    peers = []
    for one, figure in ((peer, peer_value), *others):
        if figure is not None:
            peers.append({"peer": one, "peer_value": round(figure, 4)})
            if figure:
                peers[-1]["ratio"] = round(value / figure, 3)
    if peers:
        entry.update(peers[0])
    if peers[1:]:
        entry["others"] = peers[1:]
    entry.update((key, field) for key, field in more.items() if field is not None)
    RESULTS.append(entry)
    note("  " + json.dumps(entry))


def table():
    def peer(row):
        return [row.get("peer"), f"{row['peer_value']:g}" if "peer_value" in row else None, row.get("ratio")]

    rows = [("NAME", "OURS", "UNIT", "PEER", "PEER'S", "RATIO", "REACH")]
    for r in RESULTS:
        rows.append((r["name"], f"{r['value']:g}", r["unit"], *peer(r), r.get("reach")))
        rows += [(None, None, None, *peer(other), None) for other in r.get("others", ())]
    rows = [["" if cell is None else str(cell) for cell in row] for row in rows]
    widths = [max(map(len, column)) for column in zip(*rows)]
    for row in rows:
        print("  ".join(cell.ljust(width) for cell, width in zip(row, widths)).rstrip())


def report(output, prints=True):
    """Writes the figures to a file and prints them, then the failures. Returns the exit status."""
    with open(output, "w") as out:
        for entry in RESULTS:
            out.write(json.dumps(entry) + "\n")
    if RESULTS and prints:
        table()
    for failure in FAILURES:
        print(f"FAILED  {failure}", flush=True)
    return 1 if FAILURES else 0
