"""Compares users, functions, scripts, metrics and restored backups with the lists of a release.

Arguments: the folder with the lists, then one of `metrics HTTP_PORT`, `state PORT...` and `restored DIGEST_FILE PORT`.
"""

import hashlib
import http.client
import pathlib
import sys
import time

import redis

RELEASE = pathlib.Path(sys.argv[1])
SCRIPT_SHA = hashlib.sha1(b"return redis.call('incrby', KEYS[1], ARGV[1])").hexdigest()
TIMEOUT_S = 60


def lines(name):
    return (RELEASE / name).read_text().splitlines()


def connect(port, database=0):
    return redis.Redis(host="127.0.0.1", port=int(port), db=database, decode_responses=True, protocol=3)


def await_server(port):
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        try:
            connect(port).dbsize()
            return
        except redis.ConnectionError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.05)


def metrics(port):
    connection = http.client.HTTPConnection("127.0.0.1", int(port), timeout=TIMEOUT_S)
    connection.request("GET", "/metrics")
    page = connection.getresponse().read().decode()
    names = {line.split()[2] for line in page.splitlines() if line.startswith("# TYPE ")}
    missing = set(lines("metrics.txt")) - names
    assert not missing, f"metrics that are gone: {sorted(missing)}"


def state(*ports):
    for port in ports:
        client = connect(port)
        found = [
            *client.acl_list(),
            str(client.function_list(withcode=True)),
            f"script known: {[int(known) for known in client.script_exists(SCRIPT_SHA)]}",
        ]
        assert found == lines("state.txt"), f"port {port}: {found}"


def restored(name, port):
    await_server(port)
    found = set()
    for database in range(16):
        client = connect(port, database)
        for key in client.scan_iter(count=1000):
            value = client.execute_command("DEBUG", "DIGEST-VALUE", key)[0]
            found.add(f"{database} {key} {value} {client.pexpiretime(key)}")
    wanted = set(lines(name))
    assert found == wanted, f"{name}: missing {sorted(wanted - found)[:5]}, not expected {sorted(found - wanted)[:5]}"
    state(port)


{"metrics": metrics, "state": state, "restored": restored}[sys.argv[2]](*sys.argv[3:])
