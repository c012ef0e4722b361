#!/usr/bin/env python3
"""Moving 5,461 slots with their keys under load, and rebalancing onto a fourth master

Four masters, of which the last begins without slots. redis-benchmark writes to all of them, and redis-py counts on slots that move. At the
end every key must be there once, and every counter must have its value.
"""

import collections
import concurrent.futures
import contextlib
import itertools
import pathlib
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

import redis
from redis.crc import key_slot
from servers import (
    SYNCED,
    VALUE,
    Figures,
    Server,
    cluster_tool,
    command,
    compare,
    p99,
    started,
    wait_for,
    writers,
)

SLOTS = 5461
COUNTERS = 100
BUSY_PERCENT = "cluster-move-busy-percent"
SETTLE_S = 3.0
STEADY_S = 10.0


def moving(prefix: bytes, count: int) -> Iterator[bytes]:
    """Keys on the slots of the first master."""
    keys = (b"%s:%d" % (prefix, number) for number in itertools.count())
    return itertools.islice((key for key in keys if key_slot(key) < SLOTS), count)


class Counters(threading.Thread):
    """A client of the cluster that increments keys, and notes how long each command takes."""

    def __init__(self, server: Server) -> None:
        super().__init__(daemon=True)
        self.client: Any = redis.RedisCluster(host="127.0.0.1", port=server.port, protocol=2)
        self.counts = collections.Counter[bytes]()
        self.times_ms: list[float] = []
        self.wrong = 0
        self.is_over = threading.Event()

    def run(self) -> None:
        for key in itertools.cycle(moving(b"counter", COUNTERS)):
            began = time.monotonic()
            self.counts[key] += 1
            self.wrong += self.client.incr(key) != self.counts[key]
            self.times_ms.append((time.monotonic() - began) * 1000)
            if self.is_over.wait(0.002):
                return

    def finish(self) -> None:
        if not self.is_alive():
            sys.exit("the client has got an error")
        self.is_over.set()
        self.join()
        self.wrong += sum(int(self.client.get(key)) != count for key, count in self.counts.items())


def cluster(server: Server, *words: object) -> Any:
    return server.client.execute_command("CLUSTER", *words)


def agree(nodes: list[Server], owner: Server) -> bool:
    """Whether all nodes show the same slots, and the last of the moving ones at this master."""
    shown = [sorted((first, last, master[1]) for first, last, master, *_ in cluster(node, "SLOTS")) for node in nodes]
    return all(slots == shown[0] for slots in shown) and any(first < SLOTS <= last + 1 and port == owner.port for first, last, port in shown[0])


def timed(work: Callable[[], None], bystander: Server) -> tuple[float, float]:
    """How long the work takes, and the rate of writes on a master that has no part in it."""
    began, calls = time.monotonic(), bystander.calls("set")
    work()
    seconds = time.monotonic() - began
    return seconds, (bystander.calls("set") - calls) / seconds


def move(nodes: list[Server], counters: Counters) -> Figures:
    first, second, third, _ = nodes
    ids = [cluster(node, "MYID") for node in nodes]

    def at_once(source: int, target: int) -> None:
        cluster(nodes[source], "MIGRATESLOTS", "SLOTSRANGE", 0, SLOTS - 1, "NODE", ids[target])
        wait_for("the slots", lambda: agree([nodes[target]], nodes[target]))

    def only_watch() -> None:
        """Asks as often as `at_once` does, because that takes processor time, too."""
        until = time.monotonic() + STEADY_S
        wait_for("the time", lambda: agree([second], first) and time.monotonic() > until)

    def slot_by_slot() -> None:
        cluster_tool("reshard", second.address, "--cluster-from", ids[1], "--cluster-to", ids[0], "--cluster-slots", SLOTS, "--cluster-pipeline", 200)
        wait_for("the slots", lambda: agree(nodes, first))

    def measured(name: str) -> Figures:
        """Moves the slots from the first master to the second."""
        _, steady = timed(only_watch, third)
        counters.times_ms.clear()
        seconds, rate = timed(lambda: at_once(0, 1), third)
        time.sleep(0.5)
        wait_for("agreement", lambda: agree(nodes, second))
        return {
            f"{name}, s": seconds,
            f"{name}: a write to these slots, p99, ms": p99(counters.times_ms),
            f"{name}: a write to these slots, worst, ms": max(counters.times_ms),
            f"{name}: writes to another master ÷ before": rate / steady,
        }

    figures = measured("`MIGRATESLOTS`")
    figures["`redis-cli --cluster reshard`, s"] = timed(slot_by_slot, third)[0]
    for node in nodes:
        # Valkey has no such directive, and never pauses.
        if node.client.config_get(BUSY_PERCENT):
            node.client.config_set(BUSY_PERCENT, 100)
    figures |= measured("without pauses")
    at_once(1, 0)
    wait_for("agreement", lambda: agree(nodes, first))
    return figures


def rebalance(first: Server) -> float:
    """How long it takes. redis-benchmark ends when it is sent to a master that had no slots at its start, so it is started again."""
    began = time.monotonic()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        tool = pool.submit(cluster_tool, "rebalance", first.address, "--cluster-use-empty-masters", "--cluster-pipeline", 200)
        while not tool.done():
            with writers(first, "--cluster", "-c", 6) as load:
                wait_for("the tool", lambda: tool.done() or load.poll() is not None)
        tool.result()
    return time.monotonic() - began


def measure(program: pathlib.Path, count: int) -> Figures:
    with contextlib.ExitStack() as stack:
        flags = ("--cluster-enabled", "yes", "--cluster-allow-replica-migration", "no", *SYNCED)
        nodes = [stack.enter_context(started(program, *flags)) for _ in range(4)]
        cluster_tool("create", *(node.address for node in nodes[:3]))
        cluster_tool("add-node", nodes[3].address, nodes[0].address)
        wait_for("a cluster", lambda: agree(nodes, nodes[0]) and all("state:ok" in cluster(node, "INFO") for node in nodes))
        nodes[0].load(command(b"SET", key, VALUE) for key in moving(b"moved", count))
        time.sleep(SETTLE_S)
        counters = Counters(nodes[0])
        with writers(nodes[0], "--cluster", "-c", 6) as load:
            counters.start()
            figures = move(nodes, counters)
            if load.poll() is not None:
                sys.exit("redis-benchmark has ended")
        figures["`redis-cli --cluster rebalance`, s"] = rebalance(nodes[0])
        time.sleep(SETTLE_S)
        counters.finish()
        found = sum(len(node.client.keys("moved:*")) for node in nodes)
        return figures | {"keys and increments lost or doubled": abs(found - count) + counters.wrong}


if __name__ == "__main__":
    compare(__doc__, measure, count=1_000_000, rounds=1)
