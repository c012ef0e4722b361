"""Each alert of deploy/prometheus/alerts.yml fires after a real fault, and none fires for a healthy cluster.

Arguments: a free port for Prometheus, the faults (`all`, or only `kills`), the server's binary, the directory deploy,
an empty directory, and three more free ports for each of three nodes. The rules run with their expressions as they
are, but with short waiting times.
"""

import contextlib
import json
import os
import pathlib
import re
import socket
import subprocess
import sys
import time
import urllib.request

import redis

prometheus_port, faults, binary, deploy, home, *ports = sys.argv[1:]
home, admin_binary = pathlib.Path(home), pathlib.Path(binary).with_name("cairn-admin")
client_ports, http_ports, admin_ports = ports[0:3], ports[3:6], ports[6:9]
rules = (pathlib.Path(deploy) / "prometheus" / "alerts.yml").read_text()
untested = set(re.findall(r"alert: (\w+)", rules))
processes = {}


def start(number, *flags):
    """Starts a node. The first one has a small disk of its own."""
    directory = home / str(number)
    directory.mkdir(exist_ok=True)
    command = [binary, "--port", client_ports[number], "--dir", directory, "--cluster-enabled", "yes"]
    command += [
        "--http-port",
        http_ports[number],
        "--admin-port",
        admin_ports[number],
        "--cluster-node-timeout",
        "2000",
        "--enable-debug-command",
        "yes",
    ]
    command += ["--initial-members", *(f"127.0.0.1:{port}" for port in client_ports), *flags]
    if number == 0:
        mount = 'mount -t tmpfs -o size=2g none "$0" && exec "$@"'
        as_root = ["--user", "--map-root-user"] if os.geteuid() else []
        command = ["unshare", "--mount", *as_root, "sh", "-c", mount, directory, *command]
    processes[number] = subprocess.Popen(command, stdout=subprocess.DEVNULL)


def stop(name):
    processes[name].kill()
    processes.pop(name).wait()


def admin(*words):
    command = [admin_binary, "--host", f"127.0.0.1:{admin_ports[0]}", *words]
    return subprocess.run(command, check=False, capture_output=True).returncode == 0


def query(expression):
    url = f"http://127.0.0.1:{prometheus_port}/api/v1/query?query={expression}"
    with contextlib.suppress(OSError):
        return json.load(urllib.request.urlopen(url, timeout=5))["data"]["result"]
    return []


def firing():
    return {sample["metric"]["alertname"] for sample in query("ALERTS") if sample["metric"]["alertstate"] == "firing"}


def wait_for(what, holds):
    until = time.monotonic() + 90
    while not holds():
        assert time.monotonic() < until, f"waited in vain for {what}; these fire: {firing()}"
        time.sleep(0.3)


def expect(*names, meanwhile=lambda: None):
    wait_for(names, lambda: meanwhile() is not False and firing() >= set(names))
    untested.difference_update(names)


def check_healthy():
    wait_for("a cluster", lambda: admin("status"))
    assert admin("backup", home / "backups")
    (home / "alerts.yml").write_text(re.sub(r"for: \w+", "for: 2s", rules).replace("36 * 3600", "25"))
    targets = [f"127.0.0.1:{port}" for port in http_ports]
    scraping = {"job_name": "cairn", "static_configs": [{"targets": targets}]}
    intervals = {"scrape_interval": "1s", "evaluation_interval": "1s"}
    config = {"global": intervals, "rule_files": ["alerts.yml"], "scrape_configs": [scraping]}
    (home / "prometheus.yml").write_text(json.dumps(config))
    flags = [f"--config.file={home}/prometheus.yml", f"--storage.tsdb.path={home}/data"]
    flags.append(f"--web.listen-address=127.0.0.1:{prometheus_port}")
    processes["prometheus"] = subprocess.Popen(["prometheus", *flags], stderr=subprocess.DEVNULL)
    wait_for(
        "six scrapes", lambda: [int(of["value"][1]) > 5 for of in query("count_over_time(cairn_up[1m])")] == [True] * 3
    )
    assert not firing(), firing()


def check_limits():
    cluster = redis.RedisCluster("127.0.0.1", int(client_ports[0]))
    for number in range(300):
        cluster.set(f"key:{number}", "x" * 10_000)
    assert admin("set", "maxmemory", "2mb")
    time.sleep(5)
    assert "CairnMemory" not in firing(), "each shard has half of its limit, although each node has more"
    assert admin("set", "maxmemory", "1mb")
    expect("CairnMemory", "CairnWritesRefused")
    assert admin("set", "maxmemory", "0")

    node = redis.Redis(port=int(client_ports[1]))
    node.config_set("maxclients", 1)
    expect("CairnClientsRefused", meanwhile=lambda: socket.create_connection(("127.0.0.1", client_ports[1])).close())
    node.config_set("maxclients", 1000)

    snapshots = pathlib.Path(f"/proc/{processes[0].pid}/root{home}/0/snap")
    redis.Redis(port=int(client_ports[0])).bgrewriteaof()
    wait_for("a snapshot", lambda: any(snapshots.glob("*/*.snap")))
    filler = pathlib.Path(f"/proc/{processes[0].pid}/root{home}/0/filler")
    with filler.open("wb") as file:
        disk = os.fstatvfs(file.fileno())
        os.posix_fallocate(file.fileno(), 0, disk.f_bavail * disk.f_frsize - (1 << 20))
    expect("CairnDiskLow", "CairnDiskFull")
    # The writes of the other shards fill the rest of the disk. The node then gives up its own shard.
    wait_for("other masters for all slots", lambda: write(cluster))
    time.sleep(5)
    assert write(cluster), "the node with the full disk has got its shard back"
    for snapshot in snapshots.glob("*/*.snap"):
        snapshot.unlink()
    expect("CairnFilesDamaged")
    filler.unlink()


def write(cluster):
    """Writes to all shards. Returns whether all have accepted that."""
    accepted = 0
    for number in range(30):
        with contextlib.suppress(redis.RedisError):
            accepted += cluster.set(f"key:{number}", "y" * 100_000)
    return accepted == 30


def check_faults():
    stop(2)
    expect("CairnNodeDown", "CairnTooFewVoters", "CairnVotersSilent")
    assert not firing() & {"CairnSlotsUnavailable", "CairnNoMajority"}, "two of three nodes serve all slots"
    stop(1)
    expect("CairnSlotsUnavailable", "CairnNoMajority")


def check_restarts():
    wait_for("a healthy cluster", lambda: admin("status"))
    for number in (1, 2):
        stop(number)
        start(number, "--cairn-host", "shared", "--audit-log-file", "/dev/full")
        wait_for("a healthy cluster", lambda: admin("status"))
    expect("CairnOnePlace", "CairnAuditLog")

    def restart_a_leader():
        for number in (1, 2):
            stop(number)
            start(number)
            wait_for("a healthy cluster", lambda: admin("status"))

    expect("CairnLeaderChanges", meanwhile=restart_a_leader)


def check_stall():
    with socket.create_connection(("127.0.0.1", client_ports[1])) as sleeper:
        sleeper.sendall(b"DEBUG SLEEP 12\r\n")
        expect("CairnShardStalled")
        assert sleeper.recv(5) == b"+OK\r\n"


def check_copies():
    (home / "1").rename(home / "aside")
    expect("CairnDiskFailing")
    (home / "aside").rename(home / "1")
    wait_for("a healthy cluster", lambda: admin("status"))
    redis.Redis(port=int(client_ports[2])).execute_command("DEBUG", "SET-LOCAL", "key:0", "other")
    assert not admin("check")
    expect("CairnReplicaDiffers")
    # The write makes the copies equal again, whichever of them leads.
    redis.RedisCluster("127.0.0.1", int(client_ports[0])).set("key:0", "same")
    assert admin("check")


def check_lone_server():
    """Restarts the second node as a server with a certificate, whose master is not there."""
    key, request, certificate = (home / name for name in ("key.pem", "request.pem", "certificate.pem"))
    create = ["openssl", "req", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=node", "-keyout", key, "-out", request]
    subprocess.run([*create, "-addext", "basicConstraints=CA:FALSE"], check=True, capture_output=True)
    for days, alert in (("1", "CairnCertificateExpiring"), ("0", "CairnCertificateExpired")):
        sign = ["openssl", "x509", "-req", "-in", request, "-key", key, "-days", days, "-out", certificate]
        subprocess.run([*sign, "-copy_extensions", "copy"], check=True, capture_output=True)
        stop(1)
        command = [binary, "--port", client_ports[1], "--http-port", http_ports[1], "--dir", home / "alone"]
        command += ["--tls-cert-file", certificate, "--tls-key-file", key, "--tls-ca-cert-file", certificate]
        command += ["--replicaof", "127.0.0.1", client_ports[2]]
        processes[1] = subprocess.Popen(command, stdout=subprocess.DEVNULL)
        expect(alert, "CairnMasterLink")


def check_all():
    check_stall()
    check_copies()
    check_limits()
    check_restarts()
    check_faults()
    expect("CairnBackupOld")
    # A replicated server without data waits for its other members.
    (home / "1").rename(home / "former")
    start(1, "--cluster-enabled", "no")
    expect("CairnNotServing")
    check_lone_server()
    assert not untested, untested


try:
    for number in range(3):
        start(number)
    check_healthy()
    {"all": check_all, "kills": check_faults}[faults]()
finally:
    for name in list(processes):
        stop(name)
