#!/usr/bin/python3
"""Real nodes whose disks are full, read-only, hanging, damaged, restored or cloned.

usage: disks.py BINARY [SCENE...]
Scenes run side by side, each in namespaces of its own.
"""
import contextlib
import glob
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile

from checks import check
from cluster import Refused, wait_for
from hosts import Hosts, isolate

# An alarm is due within ten seconds. The rest is for a machine that is busy with other tests.
ALARM_SECONDS = 15
NETWORK = """
tenants:
  t:
    bridges:
      lan:
        ports:
          a: {{ host: {0}, interface: va }}
          b: {{ host: {1}, interface: vb }}
"""


def sh(*command):
    subprocess.run(command, check=True)


class Scene(Hosts):
    """A cluster whose nodes each have a disk of their own."""

    def __init__(self, binary, directory):
        super().__init__(binary, directory)
        self.sender = None
        self.paused = set()
        self.library = f"{directory}/syncs.so"
        sh("cc", "-shared", "-fPIC", "-o", self.library, os.path.dirname(os.path.abspath(__file__)) + "/syncs.c")

    def begin(self, count):
        self.names = [f"n{number}" for number in range(1, count + 1)]
        for name in self.names:
            os.mkdir(self.data(name))
            sh("mount", "-t", "tmpfs", "-o", "size=100m,nr_inodes=200,mode=700", "disk", self.data(name))
            if name == "n1":
                self.found(name)
            else:
                self.join(name, "n1")
        self.until_well()

    def start(self, name, *more, wait=True):
        os.environ.update(LD_PRELOAD=self.library, SYNCS=f"{self.directory}/{name}")
        super().start(name, *more, wait=False)
        del os.environ["LD_PRELOAD"]
        if wait:
            wait_for(lambda: self.get(name, "/healthz")[0] == 200, 20, f"{name} answers")

    def end(self, name):
        """Stops a node in order, and its stand-in too: only the next node may forward."""
        self.processes[name].terminate()
        assert self.processes[name].wait(15) == 0
        del self.processes[name]
        open(f"{self.data(name)}/log.db", "rb").close()

    def connect(self, first, second):
        self.sender = self.machine(first, "va", "02:00:00:00:00:0a", "10.0.0.1/24")
        self.machine(second, "vb", "02:00:00:00:00:0b", "10.0.0.2/24")
        pathlib.Path(f"{self.directory}/net.yaml").write_text(NETWORK.format(first, second))
        self.ask("n1", "apply", f"{self.directory}/net.yaml")
        self.forwards()

    def forwards(self):
        self.sender.run("ip", "neighbor", "flush", "all")
        return wait_for(lambda: self.sender.run("ping", "-c1", "-W1", "10.0.0.2"), 15, "a ping")

    def put(self, node, bridge, seconds=20):
        wait_for(lambda: self.request(node, "PUT", f"/v1/bridges/w/{bridge}", {})[0] < 300, seconds, f"a change by {node}")

    def knows(self, node, bridge):
        return wait_for(lambda: self.get(node, f"/v1/bridges/w/{bridge}?stale=true")[0] == 200, 20, f"{node} has {bridge}")

    def alarms(self, node):
        return {alarm["kind"]: alarm for alarm in self.get(node, "/v1/node/status")[1].get("alarms", [])}

    def alarm(self, node, kind):
        return wait_for(lambda: self.alarms(node).get(kind), ALARM_SECONDS, f"the alarm {kind} on {node}")

    def tolerates(self, node, count):
        return wait_for(lambda: self.status(node)["failureTolerance"] == count, ALARM_SECONDS, f"{count} more may fail")

    def exit_status(self, node):
        try:
            self.ask(node, "cluster", "status")
        except Refused as error:
            return error.code
        return 0

    def until_well(self):
        def is_well(name):
            status = self.status(name)
            voters = [node["name"] for node in status["nodes"] if node["role"] == "voter" and node["status"] == "up"]
            # A node reports its own pause for a minute.
            alarms = self.alarms(name).keys() - ({"stall"} if name in self.paused else set())
            return status.get("leader") and voters == self.names and not status["alarms"] and not alarms
        return wait_for(lambda: all(is_well(name) for name in self.names), 25, "a cluster without alarms")

    def fill(self, name):
        with contextlib.suppress(OSError), open(f"{self.data(name)}/fill", "wb", buffering=0) as file:
            while True:
                file.write(bytes(1 << 20))

    def use_up_inodes(self, name):
        with contextlib.suppress(OSError):
            for number in range(1000):
                pathlib.Path(f"{self.data(name)}/fill{number}").touch()

    def free(self, name):
        for file in glob.glob(f"{self.data(name)}/fill*"):
            os.remove(file)

    def syncs(self, name, how):
        return pathlib.Path(f"{self.directory}/{name}.{how}")

    def pause(self, name):
        self.paused.add(name)
        self.processes[name].send_signal(signal.SIGSTOP)

    def save(self, name, copy):
        self.pause(name)
        shutil.copytree(self.data(name), self.data(copy))
        self.processes[name].send_signal(signal.SIGCONT)

    def restore(self, name, copy):
        self.kill(name)
        sh("find", self.data(name), "-mindepth", "1", "-delete")
        shutil.copytree(self.data(copy), self.data(name), dirs_exist_ok=True)
        self.start(name)


def full(c):
    c.begin(3)
    c.connect("n1", "n2")
    c.fill("n1")
    for number in range(5):
        c.put("n2", f"during{number}")
    wait_for(lambda: "disk is full" in c.log("n1"), ALARM_SECONDS, "a write that fails")
    check("a full disk of the leader stops neither changes nor packets", c.forwards())
    c.free("n1")
    c.put("n2", "after")
    check("with room, the node goes on by itself", c.knows("n1", "after") and c.knows("n1", "during4"))
    c.until_well()
    c.end("n2")
    c.fill("n2")
    for attempt in "first", "second":
        c.start("n2")
        wait_for(lambda: c.status("n2").get("leader"), 20, "n2 has a leader")
        check(f"at the {attempt} start with a full disk it forwards", c.forwards())
        check("and names the remedy", "free space" in c.alarm("n2", "unwritable")["remedy"])
        c.put("n1", attempt)
        c.tolerates("n1", 0)
        c.kill("n2")
    c.start("n2")
    c.free("n2")
    check("and then gets what it has missed", c.knows("n2", "second") and c.until_well())


def unwritable(c):
    c.begin(1)
    c.connect("n1", "n1")
    disk = c.data("n1")
    troubles = [
        ("full", c.end, lambda: c.fill("n1"), lambda: c.free("n1")),
        ("no-inodes", c.end, lambda: c.use_up_inodes("n1"), lambda: c.free("n1")),
        ("read-only", c.kill, lambda: sh("mount", "-o", "remount,ro", disk), lambda: sh("mount", "-o", "remount,rw", disk)),
    ]
    for trouble, end, begin, mend in troubles:
        c.put("n1", trouble)
        end("n1")
        begin()
        c.start("n1")
        check(f"{trouble}: a single node starts with its last change, and forwards", c.knows("n1", trouble) and c.forwards())
        c.alarm("n1", "unwritable")
        mend()
        c.put("n1", f"after-{trouble}")
        check("and goes on by itself", c.until_well())
    c.syncs("n1", "fail").touch()
    check("a sync that fails names the command", "systemctl restart selvage" in c.alarm("n1", "stopped")["remedy"])
    c.syncs("n1", "fail").unlink()
    check("and stays fatal, but packets go on", c.request("n1", "PUT", "/v1/bridges/w/late", {})[0] >= 400 and c.forwards())


def restored(c):
    c.begin(3)
    c.save("n2", "copy")
    c.put("n1", "lost")
    c.knows("n2", "lost")
    applied = c.status("n2")["appliedIndex"]
    c.restore("n2", "copy")
    check("a recent copy of a disk catches up", c.knows("n2", "lost") and c.until_well())
    # The copy is an old one as soon as the cluster has recorded that start.
    wait_for(lambda: c.status("n3")["appliedIndex"] > applied, 20, "the record of n2's start")
    # Only n1 and n2 have the next change. n2 forgets it, and must not elect n3.
    c.end("n3")
    c.put("n1", "acknowledged")
    c.pause("n1")
    c.restore("n2", "copy")
    c.start("n3")
    check("an old copy abstains, and says whom it needs",
          wait_for(lambda: "start n1" in c.alarm("n2", "rollback")["remedy"], ALARM_SECONDS, "n2 hears n3"))
    check("so nobody is elected without the change", c.alarm("n3", "leader"))
    c.processes["n1"].send_signal(signal.SIGCONT)
    check("which all have in the end", all(c.knows(name, "acknowledged") for name in c.names) and c.until_well())


def restored_pair(c):
    c.begin(2)
    c.save("n1", "copy")
    for bridge in "recent", "old":
        c.put("n2", bridge)
        c.restore("n1", "copy")
        check(f"the {bridge} copy of one of two voters catches up", c.knows("n1", bridge) and c.until_well())


def cloned(c):
    c.begin(3)
    c.save("n2", "clone")
    c.place("clone")

    def start_clone():
        refusals = c.status("n1")["refusedConnections"]
        c.start("clone")
        wait_for(lambda: c.status("n1")["refusedConnections"] > refusals, 20, "a refusal")

    for _ in range(3):
        start_clone()
        c.kill("clone")
    start_clone()
    c.kill("n2")
    met = c.log("clone").count("connected to n1")
    wait_for(lambda: c.log("clone").count("connected to n1") > met, 20, "the clone gets in")
    c.start("n2")
    c.put("n1", "after")
    check("a clone with more starts doesn't displace the original", c.knows("n2", "after") and c.until_well())
    check("which isn't told to wipe itself, and needn't start again", "wipe" not in c.log("n2") and "has seen start number" not in c.log("n2"))
    check("the clone is told to stop", "systemctl disable" in c.alarm("clone", "clone")["remedy"])


def hanging(c):
    c.begin(3)
    c.connect("n1", "n3")
    c.syncs("n3", "hang").touch()
    check("in an idle cluster, a voter whose disk hangs says so", c.alarm("n3", "slow-disk"))
    check("and so does the cluster", c.alarm("n2", "lagging") and c.exit_status("n3") == c.exit_status("n2") == 1)
    check("it doesn't count", c.tolerates("n1", 0) and c.tolerates("n2", 0))
    c.end("n3")
    c.start("n3")
    check("it can be stopped and started, and forwards", c.forwards())
    c.syncs("n3", "hang").unlink()
    check("the alarm ends by itself", c.until_well() and c.tolerates("n1", 1))


def hanging_leader(c):
    c.begin(3)
    leader = c.leader()
    other = next(name for name in c.names if name != leader)
    c.syncs(leader, "hang").touch()
    c.put(other, "during")
    check("a leader whose disk hangs doesn't count", c.tolerates(other, 0) and c.alarm(other, "reserve"))
    check("and makes way", wait_for(lambda: c.status(other).get("leader") not in (None, leader), ALARM_SECONDS, "another leader"))
    c.syncs(leader, "hang").unlink()
    check("then it catches up", c.knows(leader, "during") and c.until_well())


def large_frames(c):
    c.begin(3)
    # A switch sees single frames, not the large segments that the kernel passes between its interfaces.
    for name in c.names:
        c.places[name].run("ip", "link", "set", "eth0", "gso_max_segs", "1")
        sh("ip", "link", "set", f"to-{name}", "mtu", "1280")
    bridges = ", ".join(f"bridge{number}: {{}}" for number in range(200))
    large = pathlib.Path(f"{c.data('n1')}.yaml")
    large.write_text(f"tenants: {{ large: {{ bridges: {{ {bridges} }} }} }}")
    check("a large change passes ports with the MTU of IPv6", "200 created" in c.ask("n1", "apply", str(large)))
    for name in c.names:
        sh("ip", "link", "set", f"to-{name}", "mtu", "1000" if name == "n3" else "1500")
    check("a voter behind a port that drops large frames doesn't count", c.tolerates("n1", 0))
    check("both ends name the MTU", all("MTU" in c.alarm(name, "lagging")["remedy"] for name in ("n1", "n3")))
    sh("ip", "link", "set", "to-n3", "mtu", "1500")
    check("the alarm ends by itself", c.until_well())


def reserve(c):
    c.begin(3)
    c.kill("n3")
    check("all nodes say that the reserve is gone", all("n3 is down" in c.alarm(name, "reserve")["cause"] for name in ("n1", "n2")))
    check("which is normal in maintenance", c.exit_status("n1") == 0)
    c.kill("n2")
    check("without a leader the missing voters are named", "n2" in c.alarm("n1", "leader")["cause"])
    c.start("n2")
    c.start("n3")
    check("both alarms end by themselves", c.until_well())


def damaged(c):
    c.begin(1)
    c.connect("n1", "n1")
    for file in "state.db", "flowstate.db", "interfaces", "translated-sources.json":
        c.end("n1")
        pathlib.Path(f"{c.data('n1')}/{file}").write_bytes(b"\x5a" * 8192)
        c.start("n1")
        check(f"a damaged {file} is built again", c.forwards() and c.until_well())


SCENES = [full, unwritable, restored, restored_pair, cloned, hanging, hanging_leader, large_frames, reserve, damaged]


def play(binary, scene):
    isolate()
    with tempfile.TemporaryDirectory(prefix="selvage-disks-") as directory:
        c = Scene(binary, directory)
        try:
            scene(c)
        except BaseException:
            for log in sorted(glob.glob(f"{directory}/*.log")):
                print(log, *pathlib.Path(log).read_text().splitlines()[-15:], sep="\n    ")
            raise
        finally:
            c.stop()
            for disk in filter(os.path.ismount, glob.glob(f"{directory}/*")):
                sh("umount", "--lazy", disk)


def main(binary, *names):
    scenes = {scene.__name__: scene for scene in SCENES}
    if "SELVAGE_ISOLATED" in os.environ:
        return play(binary, scenes[names[0]])
    unshare = ["unshare", "--user", "--map-root-user", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    runs = {
        name: subprocess.Popen(
            [*unshare, sys.executable, __file__, binary, name], env={**os.environ, "SELVAGE_ISOLATED": "1"},
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        for name in names or scenes
    }
    for name, run in runs.items():
        print(f"== {name}\n{run.communicate()[0]}", end="", flush=True)
    failed = [name for name, run in runs.items() if run.returncode]
    print(f"{len(runs) - len(failed)} scenes passed, {len(failed)} failed", *failed)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
