#!/usr/bin/env python3
"""Clusters of several sizes in three zones: what an idle node costs, and how long each change takes

Every master has one replica. `cairn-admin` must lie beside the server.
"""

import argparse
import contextlib
import pathlib
import subprocess
import sys
import time
from collections.abc import Callable

import redis
from servers import Figures, Server, cluster_tool, free_port, started, wait_for

ZONES = 3
ADDED_NODES = 10
KEYS = 100_000
# A new leader of the metadata group reports to all nodes for twice `cluster-node-timeout`.
QUIET_AFTER_S = 30
IDLE_S = 10


class Cluster:
    """Running nodes. The first one is never killed, and has the admin port and the proxy port."""

    def __init__(self, program: pathlib.Path, stack: contextlib.ExitStack) -> None:
        self.program, self.stack = program, stack
        self.admin_port, self.proxy_port = free_port(), free_port()
        self.proxy = redis.Redis.from_url(f"redis://127.0.0.1:{self.proxy_port}", socket_timeout=120)
        self.nodes: list[Server] = []

    def start(self, count: int) -> list[Server]:
        for _ in range(count):
            ports = () if self.nodes else ("--admin-port", self.admin_port, "--proxy-port", self.proxy_port)
            flags = ("--cluster-enabled", "yes", "--availability-zone", f"z{len(self.nodes) % ZONES}", *ports)
            self.nodes.append(self.stack.enter_context(started(self.program, *flags)))
        return self.nodes[-count:]

    def admin(self, *words: object, check: bool = True) -> str:
        line = [self.program.with_name("cairn-admin"), "--host", f"127.0.0.1:{self.admin_port}", *words]
        return subprocess.run(list(map(str, line)), stdout=subprocess.PIPE, text=True, check=check).stdout

    def await_healthy(self) -> None:
        def is_healthy() -> bool:
            time.sleep(0.25)
            return self.admin("status", check=False).startswith("OK")

        wait_for("a healthy cluster", is_healthy)

    def form(self) -> None:
        # redis-cli knows no zones, so it would pair some masters with a replica in the same one.
        cluster_tool("create", *(node.address for node in self.nodes[::2]))
        for master, replica in zip(self.nodes[::2], self.nodes[1::2], strict=True):
            self.admin("join", replica.address, "--replica-of", master.address)
        self.await_healthy()

    def increment(self, count: int) -> list[int]:
        pipeline = self.proxy.pipeline(transaction=False)
        for number in range(count):
            pipeline.incr(f"key:{number}")
        return pipeline.execute()

    def lose(self, nodes: list[Server]) -> None:
        """Kills nodes, and waits for writes to all shards."""
        for node in nodes:
            node.process.kill()
        self.increment(200)

    def restart(self, nodes: list[Server]) -> None:
        for node in nodes:
            node.process.wait()
            node.process = self.stack.enter_context(subprocess.Popen(node.process.args, stdout=subprocess.DEVNULL))
            self.stack.callback(node.process.kill)
        self.await_healthy()

    def join(self, nodes: list[Server]) -> None:
        for master, replica in zip(nodes[::2], nodes[1::2], strict=True):
            self.admin("join", master.address)
            self.admin("join", replica.address, "--replica-of", master.address)
        self.await_healthy()


def seconds(step: Callable[..., object], *arguments: object) -> float:
    start = time.monotonic()
    step(*arguments)
    return time.monotonic() - start


def measure_idle(nodes: list[Server]) -> Figures:
    time.sleep(QUIET_AFTER_S)
    before = [node.cpu_s() for node in nodes]
    time.sleep(IDLE_S)
    shares = [100 * (node.cpu_s() - earlier) / IDLE_S for node, earlier in zip(nodes, before, strict=True)]
    return {
        "idle CPU of a node, % of a core": sum(shares) / len(nodes),
        "idle CPU of the busiest node, %": max(shares),
        "memory of a node, MiB": sum(node.resident_bytes() for node in nodes) / len(nodes) / 2**20,
        "open files of the busiest node": max(
            len(list(pathlib.Path(f"/proc/{node.process.pid}/fd").iterdir())) for node in nodes
        ),
    }


def measure(program: pathlib.Path, size: int) -> Figures:
    with contextlib.ExitStack() as stack:
        cluster = Cluster(program, stack)
        nodes = cluster.start(size)
        figures = {"forming, s": seconds(cluster.form), **measure_idle(nodes)}
        cluster.increment(KEYS)
        figures["a new user, ms"] = 1000 * seconds(nodes[0].client.execute_command, "ACL", "SETUSER", "ann")
        master = next(node for node in nodes[1:] if node.client.info()["role"] == "master")
        for name, lost in (("a master", [master]), ("a zone", nodes[1::ZONES])):
            figures[f"loss of {name}, s"] = seconds(cluster.lose, lost)
            figures[f"return of {name}, s"] = seconds(cluster.restart, lost)
        figures["ten more nodes, s"] = seconds(cluster.join, cluster.start(ADDED_NODES))
        figures["rebalancing, s"] = seconds(cluster.admin, "rebalance")
        if cluster.increment(KEYS) != [4] * 200 + [2] * (KEYS - 200):
            sys.exit("a write was lost or repeated")
        return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cairn", type=pathlib.Path, help="the program of Cairn's server")
    parser.add_argument("--nodes", type=int, nargs="+", default=[6, 18, 30], help="the sizes of the clusters (6 18 30)")
    options = parser.parse_args()
    results = [measure(options.cairn, size) for size in options.nodes]
    print("| nodes |", " | ".join(map(str, options.nodes)), "|\n| --- |" + " --- |" * len(results))
    for name in results[0]:
        print(f"| {name} |", " | ".join(f"{figures[name]:.1f}" for figures in results), "|")


if __name__ == "__main__":
    main()
