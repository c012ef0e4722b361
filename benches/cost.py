#!/usr/bin/env python3
"""What a request costs one server that syncs every write: rate, CPU time, wake-ups and bytes written"""

import os
import pathlib
import time

from servers import SYNCED, Figures, Server, compare, rate, started

# The name of each load, its requests, and its flags for redis-benchmark besides the number of keys.
LOADS = [
    ("SET, 1 client", 3_000, "-t set -c 1"),
    ("SET, 50 clients", 60_000, "-t set"),
    ("SET, -P 16", 600_000, "-t set -P 16"),
    ("GET, 50 clients", 100_000, "-t get"),
    ("GET, -P 16", 1_000_000, "-t get -P 16"),
    ("SET of 16 KiB", 15_000, "-t set -r 1000 -d 16384"),
]
# Work that a server defers for this long still counts.
DEFERRED_S = 0.5


def counters(server: Server) -> tuple[float, int, int]:
    """The CPU time in µs, with that of ended children; how often a thread got a core; the bytes sent to the disk."""
    tasks = pathlib.Path(f"/proc/{server.process.pid}/task")
    threads = [path.read_text().split() for path in tasks.glob("*/schedstat")]
    children_us = sum(map(int, server.stat("stat")[15:17])) * 1e6 / os.sysconf("SC_CLK_TCK")
    io = server.stat("io")
    written = int(io[io.index("write_bytes:") + 1])
    cpu_us = sum(int(thread[0]) for thread in threads) / 1000 + children_us
    return cpu_us, sum(int(thread[2]) for thread in threads), written


def measure(program: pathlib.Path, keys: int) -> Figures:
    figures: Figures = {}
    with started(program, *SYNCED) as server:
        rate(server, 2 * keys, "-t", "set", "-P", 64, "-r", keys)
        for name, requests, flags in LOADS:
            time.sleep(DEFERRED_S)
            before = counters(server)
            figures[f"{name}: k/s"] = rate(server, requests, "-r", keys, *flags.split())
            time.sleep(DEFERRED_S)
            cpu_us, wake_ups, written = (
                (after - first) / requests for first, after in zip(before, counters(server), strict=True)
            )
            figures[f"{name}: CPU, µs"] = cpu_us
            if name.startswith("SET"):
                figures |= {f"{name}: wake-ups": wake_ups, f"{name}: KiB written": written / 1024}
    return figures


if __name__ == "__main__":
    compare(__doc__, measure, count=1_000_000, rounds=3)
