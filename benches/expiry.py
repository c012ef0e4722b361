#!/usr/bin/env python3
"""Keys that expire within a minute: how many of them linger, and what that costs writes

Two servers have the same keys, but those of one expire a day later. The writers go to one and the other in turn, second by second, so
that changes of the machine's speed affect both.
"""

import pathlib
import statistics
import time

from servers import SYNCED, VALUE, Figures, Server, command, compare, started, writers

EXPIRE_WITHIN_S = 60
LOADED_WITHIN_S = 10
# Near the end few keys are left, and the share of due ones says nothing.
MEASURED_S = 50


def fill(server: Server, count: int, first_s: float) -> None:
    def deadline(number: int) -> bytes:
        return b"%d" % ((first_s + EXPIRE_WITHIN_S * number / count) * 1000)

    server.load(command(b"SET", b"expiring:%d" % number, VALUE, b"PXAT", deadline(number)) for number in range(count))


def rate(server: Server) -> float:
    with writers(server):
        time.sleep(0.1)
        began, calls = time.monotonic(), server.calls("set")
        time.sleep(1)
        return (server.calls("set") - calls) / (time.monotonic() - began)


def measure(program: pathlib.Path, count: int) -> Figures:
    with started(program, *SYNCED) as calm, started(program, *SYNCED) as busy:
        fill(calm, count, time.time() + 86_400)
        first_s = time.time() + LOADED_WITHIN_S
        fill(busy, count, first_s)
        time.sleep(max(0, first_s - time.time()))
        ratios, shares = [], []
        while time.time() < first_s + MEASURED_S:
            without = rate(calm)
            ratios.append(rate(busy) / without)
            held = busy.client.info("keyspace")["db0"]["expires"]
            alive = count * (1 - (time.time() - first_s) / EXPIRE_WITHIN_S)
            shares.append(100 * (held - alive) / held)
        return {"due keys in memory, at worst, %": max(shares), "rate of SET ÷ that without expiry": statistics.median(ratios)}


if __name__ == "__main__":
    compare(__doc__, measure, count=1_000_000, rounds=1)
