#!/usr/bin/env python3
"""Each family of commands, long values, scripts and idle connections, in thousands of requests a second

Both servers sync each write before they answer. Unless a line says otherwise, 50 clients send one command at a time, on 10,000 keys.
"""

import contextlib
import pathlib

from servers import SYNCED, VALUE, Figures, Server, allow_files, compare, rate, started

KEY = "__rand_int__"
UNLOCK = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end"
IDLE = 10_000

# A write of each family, and then a read of what it has written.
FAMILIES = {
    "`SET`": f"SET string:{KEY} {VALUE.decode()}",
    "`GET`": f"GET string:{KEY}",
    "`INCR`": f"INCR counter:{KEY}",
    "`EXPIRE`": f"EXPIRE counter:{KEY} 3600",
    "`HSET`": f"HSET hash:{KEY} field {VALUE.decode()}",
    "`HGET`": f"HGET hash:{KEY} field",
    "`LPUSH`": f"LPUSH list {VALUE.decode()}",
    "`LRANGE` of 100": "LRANGE list 0 99",
    "`SADD`": f"SADD set {KEY}",
    "`SISMEMBER`": f"SISMEMBER set {KEY}",
    "`ZADD`": f"ZADD sorted {KEY} member:{KEY}",
    "`ZRANGE` of 10": "ZRANGE sorted 0 9",
    "`XADD`": f"XADD stream * field {VALUE.decode()}",
    "`XRANGE` of 10": "XRANGE stream - + COUNT 10",
    "`SETBIT`": f"SETBIT bits:{KEY} 100 1",
    "`BITCOUNT`": f"BITCOUNT bits:{KEY}",
    "`PFADD`": f"PFADD visitors {KEY}",
    "`PFCOUNT`": "PFCOUNT visitors",
    "`GEOADD`": f"GEOADD places 13.4 52.5 place:{KEY}",
    "`GEOPOS`": f"GEOPOS places place:{KEY}",
    "`PUBLISH`, nobody listens": f"PUBLISH news {VALUE.decode()}",
}


def beside_idle(server: Server, count: int) -> float:
    with contextlib.ExitStack() as stack:
        for _ in range(IDLE):
            stack.enter_context(server.connect())
        return rate(server, count, "-t", "get")


def measure(program: pathlib.Path, count: int) -> Figures:
    allow_files(IDLE)
    with started(program, *SYNCED, "--auto-aof-rewrite-percentage", 0, "--maxclients", IDLE + 100) as server:
        figures = {name: rate(server, count, *words.split()) for name, words in FAMILIES.items()}
        unlock = ("EVALSHA", server.client.script_load(UNLOCK), 1, f"string:{KEY}", "other")
        figures["`EVALSHA`, compare and delete"] = rate(server, count, *unlock)
        figures["the same, -P 16"] = rate(server, 4 * count, "-P", 16, *unlock)
        for name in ("SET", "GET"):
            figures[f"`{name}`, one client"] = rate(server, count // 10, "-t", name, "-c", 1)
        figures["`GET`, -P 16"] = rate(server, 10 * count, "-t", "get", "-P", 16)
        figures[f"`GET` beside {IDLE:,} idle connections"] = beside_idle(server, count)
        for name in ("SET", "GET"):
            figures[f"`{name}` of 16 KiB"] = rate(server, count // 8, "-t", name, "-d", 16384, "-r", 1000)
        return figures


if __name__ == "__main__":
    compare(__doc__, measure, count=60_000, rounds=3)
