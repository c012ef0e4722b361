"""While `cairn-admin status` says OK, any one node may die, all may restart, and no write is lost.

Each round applies a fault that leaves the process alive, and follows the advice of the status until it is OK. A fault
that the status misses stays in place. Then the round kills a node, writes, restarts all nodes and compares every key.

Arguments: the first of the free ports, the set-up (cluster, replicated or sentinel), the seed, the number of rounds,
the server's binary, the source of the fault library, an empty directory, and eleven more free ports. It needs a mount
namespace of its own.
"""

import contextlib
import os
import pathlib
import random
import shutil
import signal
import subprocess
import sys
import time

import redis

first_port, setup, seed, rounds, binary, source, home, *ports = sys.argv[1:]
home, ports, dice = pathlib.Path(home), [int(port) for port in (first_port, *ports)], random.Random(int(seed))
# The docs give seven seconds for a disk that hangs, and five rounds of requests for a cut.
NOTICED_WITHIN = 9
written = {}


def wait_for(what, holds):
    until = time.monotonic() + 120
    while not holds():
        assert time.monotonic() < until, f"waited in vain for {what}\n{admin('status').stdout}"
        time.sleep(0.2)


class Node:
    def __init__(self, number):
        self.port, self.admin_port, self.proxy_port = ports[3 * number : 3 * number + 3]
        self.address, self.disk = f"127.0.0.1:{self.port}", home / str(number)
        self.data, self.hang, self.cut = self.disk / "data", home / f"{number}.hang", home / f"{number}.cut"
        self.disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=400m", "disk", self.disk], check=True)
        self.process = None

    def start(self):
        flags = ["--port", self.port, "--admin-port", self.admin_port, "--dir", self.data]
        flags += ["--enable-debug-command", "yes", "--logfile", f"{self.disk}.log"]
        if setup == "cluster":
            flags += ["--cluster-enabled", "yes", "--cluster-node-timeout", 2000, "--proxy-port", self.proxy_port]
        if setup != "sentinel":
            flags += ["--initial-members", *(node.address for node in nodes)]
        elif self is nodes[1]:
            flags += ["--replicaof", "127.0.0.1", nodes[0].port]
        faults = {"LD_PRELOAD": home / "faults.so", "FAULT_HANG": self.hang, "FAULT_CUT": self.cut}
        self.process = subprocess.Popen([binary, *map(str, flags)], env=os.environ | faults)

    def kill(self):
        self.process.kill()
        self.process.wait()


nodes = [Node(number) for number in range(2 if setup == "sentinel" else 3)]
sentinel_ports, sentinels = ports[9:12] if setup == "sentinel" else [], []


def admin(*words):
    hosts = ",".join(f"127.0.0.1:{node.admin_port}" for node in dice.sample(nodes, len(nodes)))
    command = [pathlib.Path(binary).with_name("cairn-admin"), "--host", hosts, *words]
    return subprocess.run(command, check=False, capture_output=True, text=True)


def is_ok():
    """A server that has started without its directory is alone, and says so."""
    status = admin("status")
    return status.returncode == 0 and "no replicas" not in status.stdout


def connect(port):
    return redis.Redis(port=port, socket_timeout=5, retry=None, decode_responses=True)


def on_master(*command):
    """Runs a command as a client of this set-up does. Returns None if no node has accepted it."""
    with contextlib.suppress(redis.RedisError):
        if setup == "sentinel":
            named = connect(dice.choice(sentinel_ports)).execute_command("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "m")
            client = connect(int(named[1]))
        else:
            node = dice.choice(nodes)
            client = connect(node.proxy_port if setup == "cluster" else node.port)
        if setup == "cluster" or client.role()[0] == "master":
            return client.execute_command(*command)
    return None


def write():
    keys = {f"key:{len(written) + number}": str(dice.random()) for number in range(20)}
    wait_for("writes", lambda: on_master("MSET", *(word for pair in keys.items() for word in pair)))
    written.update(keys)


def hang_disk(node):
    node.hang.touch()
    return "disk that does not answer", node.hang.unlink


def fill_disk(node):
    with (node.disk / "filler").open("wb") as file:
        disk = os.fstatvfs(file.fileno())
        os.posix_fallocate(file.fileno(), 0, disk.f_bavail * disk.f_frsize - (1 << 20))
    return "is full", (node.disk / "filler").unlink


def protect_disk(node):
    subprocess.run(["mount", "--bind", "-o", "ro", node.data, node.data], check=True)
    return "cannot write to its data", lambda: subprocess.run(["umount", "--lazy", node.data], check=True)


def damage_snapshots(node):
    if not any(node.data.glob("snap/*/*.snap")):
        connect(node.port).bgrewriteaof()
    wait_for("a snapshot", lambda: any(node.data.glob("snap/*/*.snap")))
    for snapshot in node.data.glob("snap/*/*.snap"):
        with snapshot.open("r+b") as file:
            at = dice.randrange(snapshot.stat().st_size)
            os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, at)[0] ^ 1]), at)
    assert "could not read a file" in admin("check").stdout
    return None, lambda: None


def lose_directory(node):
    def start_empty():
        wait_for("another master", lambda: "OUTAGE" not in admin("status").stdout)
        node.kill()
        shutil.rmtree(node.data, ignore_errors=True)
        node.start()

    shutil.rmtree(node.data)
    return "moved, replaced or deleted", start_empty


def pause(node):
    node.process.send_signal(signal.SIGSTOP)
    return "does not answer", lambda: node.process.send_signal(signal.SIGCONT)


def cut_one_way(node):
    node.cut.write_text(str(dice.choice([other for other in nodes if other is not node]).port + 10000))
    return "does not", node.cut.unlink


def play(fault, node):
    print(f"{fault.__name__} on {node.address}", flush=True)
    symptom, remedy = fault(node)
    time.sleep(NOTICED_WITHIN if symptom else 0)
    status = admin("status")
    print(status.stdout, flush=True)
    if status.returncode != 0:
        assert not symptom or symptom in admin("events").stdout, "the status names another problem"
        remedy()
        wait_for("OK", is_ok)
    else:
        assert not symptom, "the status has missed the fault"
    victim = dice.choice(nodes)
    victim.kill()
    write()
    for other in nodes:
        other.kill()
    for other in nodes:
        other.start()
    wait_for("OK after the restart", is_ok)
    found = []
    wait_for("the keys", lambda: found.extend(on_master("MGET", *written) or []) or found)
    assert found == list(written.values())
    check = admin("check")
    assert check.returncode == 0, check.stdout


try:
    subprocess.run(["cc", "-shared", "-fPIC", "-o", home / "faults.so", source], check=True)
    for node in nodes:
        node.start()
    for port in sentinel_ports:
        (home / str(port)).mkdir()
        lines = f"port {port}\ndir {home / str(port)}\nsentinel monitor m 127.0.0.1 {nodes[0].port} 2\n"
        (home / f"{port}.conf").write_text(lines)
        command = [binary, home / f"{port}.conf", "--sentinel"]
        sentinels.append(subprocess.Popen(command, stdout=subprocess.DEVNULL, start_new_session=True))
    wait_for("three voters", is_ok)
    write()
    faults = [hang_disk, fill_disk, protect_disk, damage_snapshots, lose_directory, pause, cut_one_way]
    dice.shuffle(faults)
    for number in range(int(rounds)):
        play(faults[number % len(faults)], dice.choice(nodes))
finally:
    for sentinel in sentinels:
        os.killpg(sentinel.pid, signal.SIGKILL)
    for node in nodes:
        if node.process:
            node.kill()
