#!/usr/bin/env python3
"""Cairn beside a Valkey that does the same work: all servers sync every write, and replicas confirm it with WAIT 1."""

import argparse
import contextlib
import pathlib
from collections.abc import Callable, Iterator
from functools import partial

from servers import Server, peer_parser, print_figures, print_heading, running
from setups import SMALL_VALUES, Load, cairn, valkey

LOADS = [*SMALL_VALUES, Load("SET", 1, 256, 25_600, 4 << 10), Load("SET", 50, 1, 8_000, 16 << 10)]

# The master of each contender, and whether its writes end with WAIT.
Masters = list[tuple[Server, bool]]


def rate(load: Load, master: Server, waits: bool) -> float:
    return load.run(master, waits and load.command == "SET")[0]


def mixed_latency(master: Server, waits: bool) -> float:
    """The median latency of 45 clients that read, while 5 write."""
    with running(*Load("SET", 5, 1, 10**9).words(master, waits)):
        return Load("GET", 45, 1, 50_000).run(master)[1]


def print_row(name: str, measure: Callable[[Server, bool], float], masters: Masters, rounds: int) -> None:
    print_figures(name, [[measure(master, waits) for master, waits in masters] for _ in range(rounds)])


@contextlib.contextmanager
def contenders(options: argparse.Namespace, count: int) -> Iterator[Masters]:
    with contextlib.ExitStack() as stack:
        masters = [
            (stack.enter_context(cairn(options.cairn, count))[0], False),
            (stack.enter_context(valkey(options.valkey, count))[0], count > 1),
        ]
        if options.baseline:
            masters.append((stack.enter_context(cairn(options.baseline, count))[0], False))
        yield masters


def main() -> None:
    parser = peer_parser(__doc__)
    parser.add_argument("--baseline", type=pathlib.Path, help="another build of Cairn, which is measured too")
    options = parser.parse_args()
    for count, title in ((1, "one server"), (3, "three servers")):
        print_heading(title, bool(options.baseline))
        with contenders(options, count) as masters:
            for load in LOADS:
                print_row(f"{load}, k/s", partial(rate, load), masters, options.rounds)
                if load.command == "GET" and load.depth > 1:
                    print_row("`GET` of 45 clients while 5 write: p50, ms", mixed_latency, masters, options.rounds)
        print()


if __name__ == "__main__":
    main()
