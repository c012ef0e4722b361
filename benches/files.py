#!/usr/bin/env python3
"""Keys into a dump.rdb and out of it, and writes during a backup

A backup is `cairn-server --backup` for Cairn and `redis-cli --rdb` for Valkey.
"""

import pathlib
import sys
import time
from collections.abc import Callable

from servers import (
    SYNCED,
    VALUE,
    Figures,
    Server,
    command,
    compare,
    p99,
    running,
    started,
    writers,
)

STEADY_S = 2.0


def write_p99_ms(server: Server, goes_on: Callable[[], bool]) -> float:
    times = []
    while goes_on():
        began = time.monotonic()
        server.client.set("probe", VALUE)
        times.append((time.monotonic() - began) * 1000)
    return p99(times)


def beside_backup(program: pathlib.Path, server: Server) -> Figures:
    copy = server.directory / "copy"
    is_cairn = "cairn_version" in server.client.info("server")
    words = (program, "--backup", copy, "--from", server.address) if is_cairn else ("redis-cli", "-p", server.port, "--rdb", copy)
    with writers(server, "-c", 10):
        end = time.monotonic() + STEADY_S
        before = write_p99_ms(server, lambda: time.monotonic() < end)
        with running(*words) as backup:
            during = write_p99_ms(server, lambda: backup.poll() is None)
            if backup.returncode:
                sys.exit(f"{words} has failed")
    return {"a backup, s": time.monotonic() - end, "p99 of SET before, ms": before, "p99 of SET during it, ms": during}


def measure(program: pathlib.Path, count: int) -> Figures:
    with started(program, *SYNCED, "--repl-diskless-sync-delay", 0, "--auto-aof-rewrite-percentage", 0) as server:
        server.load(command(b"SET", b"saved:%d" % number, b"%064x" % (number**13 % 2**256)) for number in range(count))
        began = time.monotonic()
        server.client.save()
        saved = time.monotonic()
        with started(program, dump=server.directory / "dump.rdb") as other:
            figures = {"`SAVE`, s": saved - began, "a start with that file, s": time.monotonic() - saved}
            if other.client.dbsize() != count:
                sys.exit("keys are missing")
        return figures | beside_backup(program, server)


if __name__ == "__main__":
    compare(__doc__, measure, count=1_000_000, rounds=3)
