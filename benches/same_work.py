#!/usr/bin/env python3
"""Cairn beside a Valkey that does the same work: all servers sync every write, and replicas confirm it with WAIT 1."""

from collections.abc import Callable
from functools import partial

from servers import Server, peer_options, print_ratio, running
from setups import SMALL_VALUES, Load, cairn, valkey

LOADS = [*SMALL_VALUES, Load("SET", 1, 256, 25_600, 4 << 10), Load("SET", 50, 1, 8_000, 16 << 10)]


def rate(load: Load, master: Server, waits: bool) -> float:
    return load.run(master, waits and load.command == "SET")[0]


def mixed_latency(master: Server, waits: bool) -> float:
    """The median latency of 45 clients that read, while 5 write."""
    with running(*Load("SET", 5, 1, 10**9).words(master, waits)):
        return Load("GET", 45, 1, 50_000).run(master)[1]


def print_row(
    name: str, measure: Callable[[Server, bool], float], ours: list[Server], theirs: list[Server], rounds: int
) -> None:
    print_ratio(name, partial(measure, ours[0], False), partial(measure, theirs[0], len(theirs) > 1), rounds)


def main() -> None:
    options = peer_options(__doc__)
    for count, title in ((1, "one server"), (3, "three servers")):
        print(f"| {title} | Cairn | Valkey | Cairn ÷ Valkey (range) |\n| --- | --- | --- | --- |")
        with cairn(options.cairn, count) as ours, valkey(options.valkey, count) as theirs:
            for load in LOADS:
                print_row(f"{load}, k/s", partial(rate, load), ours, theirs, options.rounds)
                if load.command == "GET" and load.depth > 1:
                    print_row("`GET` of 45 clients while 5 write: p50, ms", mixed_latency, ours, theirs, options.rounds)
        print()


if __name__ == "__main__":
    main()
