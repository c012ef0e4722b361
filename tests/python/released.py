"""Compares the data and the interface of today's servers with the lists of a release. Arguments: the folder with the lists, then ports.

With one port: a standalone server, and the commands, directives and INFO fields as well. With more: the nodes of a cluster.
"""

import pathlib
import sys
import time

import redis

RELEASE, PORTS = pathlib.Path(sys.argv[1]), [int(port) for port in sys.argv[2:]]
TIMEOUT_S = 60


def connect(port, database=0):
    return redis.Redis(port=port, db=database, decode_responses=True, socket_timeout=10)


def wait_for(what, condition):
    deadline = time.monotonic() + TIMEOUT_S
    why = "no answer"
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except redis.RedisError as error:
            why = error
        time.sleep(0.05)
    sys.exit(f"waited in vain for {what}: {why}")


def digest(port, databases):
    for database in databases:
        client = connect(port, database)
        for key in client.scan_iter(count=1000):
            value = client.execute_command("DEBUG", "DIGEST-VALUE", key)[0]
            yield f"{database} {key} {value} {client.pexpiretime(key)}"


def lines(name):
    return (RELEASE / name).read_text().splitlines()


def compare(name, found):
    wanted, found = set(lines(name)), set(found)
    assert wanted == found, f"{name}: missing {sorted(wanted - found)[:5]}, not expected {sorted(found - wanted)[:5]}"


def offers(name, found):
    missing = set(lines(name)) - set(found)
    assert not missing, f"{name}: gone since then: {sorted(missing)}"


def standalone(port):
    client = connect(port)
    wait_for("a server that answers", client.ping)
    compare("standalone.digest", digest(port, (0, 3)))
    offers("commands.txt", client.execute_command("COMMAND LIST"))
    offers("directives.txt", client.config_get("*"))
    # redis-py's own parser would rename the field `module`.
    client.set_response_callback("INFO", str.splitlines)
    offers("info-fields.txt", (line.partition(":")[0] + ":" for line in client.execute_command("INFO", "everything")))
    # The data can be changed and saved.
    assert client.set("new", 1) and client.save()


def cluster(ports):
    for port in ports:
        wait_for(f"node {port}", lambda port=port: connect(port).cluster("INFO")["cluster_state"] == "ok")

    found = []

    def read():
        # The leadership may still move between nodes, and then the key has another master than the ones before.
        masters = [port for port in ports if connect(port).execute_command("ROLE")[0] == "master"]
        found[:] = [line for port in masters for line in digest(port, (0,))]
        return len(masters) == 3

    wait_for("three masters", read)
    compare("cluster.digest", found)
    ids = {line.split()[0] for line in lines("cluster.nodes")}
    assert {connect(port).execute_command("CLUSTER", "MYID") for port in ports} == ids


standalone(PORTS[0]) if len(PORTS) == 1 else cluster(PORTS)
