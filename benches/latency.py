#!/usr/bin/env python3
"""Latency at a steady rate of writes, and one client of redis-py

Both servers sync each write before they answer. The writes are sent on schedule whether earlier ones were answered or not, and each is timed from
the moment at which it was due.
"""

import collections
import contextlib
import pathlib
import select
import sys
import time
from collections.abc import Callable

from servers import SYNCED, TIMEOUT_S, VALUE, Figures, Server, command, compare, started

PER_SECOND = 20_000
CLIENTS = 50
SEQUENTIAL = 2000


def open_loop(server: Server, count: int) -> list[float]:
    """The time of each write in ms, sorted."""
    writes = [command(b"SET", b"key:%d" % number, VALUE) for number in range(10_000)]
    times: list[float] = []
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(server.connect()) for _ in range(CLIENTS)]
        poll = stack.enter_context(select.epoll())
        waiting = {client.fileno(): (client, collections.deque[float]()) for client in sockets}
        for client in sockets:
            poll.register(client, select.EPOLLIN)
        began, sent = time.monotonic(), 0
        while len(times) < count:
            while sent < count and (due := began + sent / PER_SECOND) <= time.monotonic():
                client = sockets[sent % CLIENTS]
                client.sendall(writes[sent % len(writes)])
                waiting[client.fileno()][1].append(due)
                sent += 1
            # Unlike epoll itself, select can wait for less than a millisecond.
            select.select([poll], [], [], 1 / PER_SECOND)
            for number, _ in poll.poll(0):
                client, dues = waiting[number]
                replies, now = client.recv(1 << 16), time.monotonic()
                if not replies or b"-" in replies or now > began + TIMEOUT_S:
                    sys.exit(f"latency: a write got {replies[:100]!r}")
                times.extend((now - dues.popleft()) * 1000 for _ in range(replies.count(b"\n")))
    return sorted(times)


def per_second(call: Callable[[int], object]) -> float:
    began = time.monotonic()
    for number in range(SEQUENTIAL):
        call(number)
    return SEQUENTIAL / (time.monotonic() - began)


def measure(program: pathlib.Path, count: int) -> Figures:
    with started(program, *SYNCED, "--auto-aof-rewrite-percentage", 0) as server:
        times = open_loop(server, count)
        shares = {"p50": 0.5, "p99": 0.99, "p99.9": 0.999}
        figures = {f"`SET` at {PER_SECOND:,} a second, {name}, ms": times[int(count * share)] for name, share in shares.items()}
        client = server.client
        calls: dict[str, Callable[[int], object]] = {
            "`SET`": lambda number: client.set(f"key:{number}", VALUE),
            "`GET`": lambda number: client.get(f"key:{number}"),
            "`HSET`": lambda number: client.hset("hash", f"field:{number}", VALUE),
            "`HGET`": lambda number: client.hget("hash", f"field:{number}"),
            "`LPUSH`": lambda number: client.lpush("list", number),
            "`LRANGE` of 100": lambda _: client.lrange("list", 0, 99),
            "`SADD`": lambda number: client.sadd(f"set:{number // 10}", number),
            "`SMEMBERS` of 10": lambda number: client.smembers(f"set:{number // 10}"),
        }
        return figures | {f"redis-py, {name}, k/s": per_second(call) / 1000 for name, call in calls.items()}


if __name__ == "__main__":
    compare(__doc__, measure, count=5 * PER_SECOND, rounds=3)
