#!/usr/bin/env python3
"""Arrays and vector sets: thousands of requests a second, the memory of values, and the recall of searches

The second program must be Redis 8.8. Both servers sync each write before they answer. The commands on arrays come from
50 clients, one at a time. The vectors have 384 dimensions, lie in 100 clusters, and are sent in pipelines.
"""

import pathlib
import random
import struct
import time
from typing import Any

from servers import SYNCED, Figures, Server, compare, rate, started

DIMENSIONS = 384
LOADS = {
    "`ARSET`": "ARSET cells __rand_int__ reading:21.5",
    "`ARGET`": "ARGET cells __rand_int__",
    "`ARRING`": "ARRING ring 1000 reading:21.5",
    "`ARLASTITEMS` of 100": "ARLASTITEMS ring 100",
}


def vectors(count: int, seed: int) -> list[bytes]:
    centres = [[source.gauss(0, 1) for _ in range(DIMENSIONS)] for source in map(random.Random, range(100))]
    noise = random.Random(seed)
    return [
        struct.pack(f"<{DIMENSIONS}f", *(x + noise.gauss(0, 1) for x in noise.choice(centres))) for _ in range(count)
    ]


def timed(server: Server, commands: list[tuple[object, ...]]) -> tuple[float, list[Any]]:
    """Thousands of commands a second, and their replies."""
    replies, start = [], time.monotonic()
    for first in range(0, len(commands), 100):
        pipeline = server.client.pipeline(transaction=False)
        for command in commands[first : first + 100]:
            pipeline.execute_command(*command)
        replies += pipeline.execute()
    return len(commands) / (time.monotonic() - start) / 1000, replies


def measure_vectors(server: Server, count: int, option: str) -> Figures:
    additions, _ = timed(
        server, [("VADD", option, "FP32", vector, at, option) for at, vector in enumerate(vectors(count, 1000))]
    )
    queries: list[tuple[object, ...]] = [("VSIM", option, "FP32", vector) for vector in vectors(1000, 1001)]
    searches, found = timed(server, queries)
    _, exact = timed(server, [(*query, "TRUTH") for query in queries[:200]])
    hits = sum(len(set(one) & set(other)) for one, other in zip(found, exact, strict=False))
    return {
        f"`VADD`, {option}": additions,
        f"`VSIM`, {option}": searches,
        f"recall of the ten nearest, {option}": hits / 2000,
        f"bytes a vector, {option}": server.client.memory_usage(option) / count,
    }


def measure(program: pathlib.Path, count: int) -> Figures:
    with started(program, *SYNCED, "--auto-aof-rewrite-percentage", 0) as server:
        figures: Figures = {name: rate(server, count, *line.split()) for name, line in LOADS.items()}
        figures["bytes an element of 12 bytes"] = server.client.memory_usage("cells") / server.client.arcount("cells")
        return figures | measure_vectors(server, count // 3, "Q8") | measure_vectors(server, count // 3, "NOQUANT")


if __name__ == "__main__":
    compare(__doc__, measure, count=60_000, rounds=3)
