#!/usr/bin/env python3
"""Writes during a check of all keys

A check is `cairn-admin check` for Cairn, and `DEBUG DIGEST` for Valkey, which serves nobody meanwhile.
"""

import pathlib
import sys
import time

from files import write_p99_ms
from servers import SYNCED, VALUE, Figures, compare, free_port, running, started, writers

STEADY_S = 10.0
KEYS_AT_ONCE = 50_000
FILL = "for i = tonumber(ARGV[1]), tonumber(ARGV[2]) do redis.call('SET', 'key:' .. i, ARGV[3]) end"


def measure(program: pathlib.Path, count: int) -> Figures:
    admin, admin_port = program.with_name("cairn-admin"), free_port()
    is_cairn = program.name == "cairn-server"
    flags = ("--admin-port", admin_port) if is_cairn else ("--enable-debug-command", "yes")
    with started(program, *SYNCED, *flags) as server:
        for first in range(0, count, KEYS_AT_ONCE):
            server.client.eval(FILL, 0, first, min(first + KEYS_AT_ONCE, count) - 1, VALUE)
        check = (admin, "--host", f"127.0.0.1:{admin_port}", "check")
        digest = ("redis-cli", "-p", server.port, "DEBUG", "DIGEST")
        with writers(server, "-c", 10):
            end = time.monotonic() + STEADY_S
            before = write_p99_ms(server, lambda: time.monotonic() < end)
            with running(*(check if is_cairn else digest)) as process:
                during = write_p99_ms(server, lambda: process.poll() is None)
                if process.returncode:
                    sys.exit("the check has failed")
        seconds = time.monotonic() - end
    return {"a check, s": seconds, "p99 of SET before, ms": before, "p99 of SET during it, ms": during}


if __name__ == "__main__":
    compare(__doc__, measure, count=10_000_000, rounds=1)
