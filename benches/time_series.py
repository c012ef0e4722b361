#!/usr/bin/env python3
"""Time series: thousands of requests a second, and the memory of a series

The second program must be a Redis with RedisTimeSeries, such as a script that adds `--loadmodule`. Both servers sync
each write before they answer, and 50 clients send one command at a time.
"""

import pathlib

from servers import SYNCED, Figures, compare, rate, started

SAMPLES = 100_000
SERIES = 1000
LOADS = {
    "`TS.ADD`": "TS.ADD sensor:__rand_int__ * 21.5 ON_DUPLICATE LAST",
    "`TS.GET`": "TS.GET long",
    "`TS.RANGE` of 100 samples": "TS.RANGE long 50000000 50099000",
    "`TS.RANGE` of 3600 samples in 6 buckets": "TS.RANGE long 0 3599000 AGGREGATION avg 600000",
    "`TS.MGET` of 10 series among 1000": "TS.MGET FILTER room=7",
}


def measure(program: pathlib.Path, count: int) -> Figures:
    with started(program, *SYNCED, "--auto-aof-rewrite-percentage", 0) as server:
        pipeline = server.client.pipeline(transaction=False)
        for second in range(SAMPLES):
            pipeline.execute_command("TS.ADD", "long", second * 1000, 1000 + second * 7 % 23)
        for number in range(SERIES):
            pipeline.execute_command("TS.ADD", f"labelled:{number}", 1, number, "LABELS", "room", number % 100)
        pipeline.execute()
        figures: Figures = {name: rate(server, count, *line.split()) for name, line in LOADS.items()}
        figures["bytes a sample"] = server.client.memory_usage("long") / SAMPLES
    return figures


if __name__ == "__main__":
    compare(__doc__, measure, count=50_000, rounds=3)
