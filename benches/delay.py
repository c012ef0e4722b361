#!/usr/bin/env python3
"""Writes on three voters with a delay between the nodes, as between zones"""

import argparse
import collections
import pathlib
import statistics

from relayed import Delay, lone_write_ms, three_voters
from servers import rate

# The delays in each direction.
DELAYS_MS = (0, 1, 10)
CLIENTS = 200


def everywhere(delay_ms: float) -> Delay:
    return lambda _source, _target: delay_ms


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cairn", type=pathlib.Path, help="the program of Cairn's server")
    parser.add_argument("--rounds", type=int, default=3, help="how often each delay is measured (3)")
    parser.add_argument("--seconds", type=int, default=2, help="the length of each measurement of a rate (2)")
    options = parser.parse_args()
    lone: dict[int, list[float]] = collections.defaultdict(list)
    rates: dict[int, list[float]] = collections.defaultdict(list)
    for _ in range(options.rounds):
        for delay_ms in DELAYS_MS:
            with three_voters(options.cairn, everywhere(delay_ms)) as voters:
                master = voters.master()
                lone[delay_ms].append(lone_write_ms(master))
                requests = int(rate(master, 5_000, "-t", "set", "-c", CLIENTS) * 1000 * options.seconds)
                rates[delay_ms].append(rate(master, requests, "-t", "set", "-c", CLIENTS))
    print(f"### {__doc__}\n\nRounds: {options.rounds}.\n")
    print(f"| delay each way, ms | one client: p50, ms | {CLIENTS} clients: k/s | ÷ without delay (range) |")
    print("| --- | --- | --- | --- |")
    for delay_ms in DELAYS_MS:
        ratios = [delayed / plain for delayed, plain in zip(rates[delay_ms], rates[0], strict=True)]
        ratio = f"{statistics.median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f})" if delay_ms else "–"
        latency_ms, thousands = statistics.median(lone[delay_ms]), statistics.median(rates[delay_ms])
        print(f"| {delay_ms} | {latency_ms:.2f} | {thousands:.1f} | {ratio} |")
    print()


if __name__ == "__main__":
    main()
