#!/usr/bin/env python3
"""Filters and sketches: thousands of requests a second, and the memory of values

The second program must be a Redis with RedisBloom, such as a script that adds `--loadmodule`. Both servers sync each
write before they answer, and 50 clients send one command at a time.
"""

import pathlib

from servers import SYNCED, Figures, compare, rate, started

ITEM = "item:__rand_int__"
# For each key: the command that creates it, a write, and a read.
TYPES = {
    "a Bloom filter": ("BF.RESERVE KEY 0.001 1000000", f"BF.ADD KEY {ITEM}{ITEM}", f"BF.EXISTS KEY {ITEM}"),
    "a cuckoo filter": ("CF.RESERVE KEY 1000000", f"CF.ADD KEY {ITEM}{ITEM}", f"CF.EXISTS KEY {ITEM}"),
    "a count-min sketch": ("CMS.INITBYPROB KEY 0.0001 0.001", f"CMS.INCRBY KEY {ITEM} 1", f"CMS.QUERY KEY {ITEM}"),
    "a top-k": ("TOPK.RESERVE KEY 50 2000 7 0.925", f"TOPK.ADD KEY {ITEM}", "TOPK.LIST KEY"),
    "a t-digest": ("TDIGEST.CREATE KEY", "TDIGEST.ADD KEY 1.__rand_int__", "TDIGEST.QUANTILE KEY 0.5 0.99"),
}


def measure(program: pathlib.Path, count: int) -> Figures:
    figures: Figures = {}
    with started(program, *SYNCED, "--auto-aof-rewrite-percentage", 0) as server:
        for name, lines in TYPES.items():
            create, *loads = ([name if word == "KEY" else word for word in line.split()] for line in lines)
            server.client.execute_command(*create)
            figures |= {f"`{words[0]}`": rate(server, count, *words) for words in loads}
            figures[f"`MEMORY USAGE` of {name}"] = server.client.memory_usage(name)
    return figures


if __name__ == "__main__":
    compare(__doc__, measure, count=50_000, rounds=3)
