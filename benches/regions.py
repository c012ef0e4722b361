#!/usr/bin/env python3
"""Three regions: round trips of 30 ms between the first two voters, and of 70 ms to the third"""

import argparse
import pathlib
import time

from relayed import lone_write_ms, three_voters
from servers import Server, rate, wait_for

FLAGS = ("--election-timeout-ms", "1000", "2000", "--leader-zone", "z0")
VALUE_BYTES = 4096
LOAD = ("-t", "set", "-d", VALUE_BYTES, "-c", 50, "-P", 16)


def delay_ms(source: int, target: int) -> float:
    return 35 if 2 in (source, target) else 15


def megabytes_per_second(master: Server, seconds: float) -> float:
    """The rate of pipelined writes, over at least this time."""
    rates: list[float] = []
    until = time.monotonic() + seconds
    while time.monotonic() < until:
        rates.append(rate(master, 40_000, *LOAD) * VALUE_BYTES / 1000)
    return len(rates) / sum(1 / each for each in rates)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cairn", type=pathlib.Path, help="the program of Cairn's server")
    parser.add_argument(
        "--load-seconds", type=int, default=600, help="the length of the load with the larger window (600)"
    )
    options = parser.parse_args()
    with three_voters(options.cairn, delay_ms, lambda _: FLAGS) as voters:
        master = voters.servers[0]
        wait_for("a master in the first region", lambda: voters.master() is master)
        term = master.client.info("raft")["raft_term"]
        print(f"### {__doc__}\n\nA lone SET: {lone_write_ms(master):.1f} ms.\n")
        print("| raft-max-inflight-entries | pipelined SETs of 4 KiB, MB/s | elections so far |\n| --- | --- | --- |")
        for entries, seconds in ((4, 10), (32, options.load_seconds)):
            master.client.config_set("raft-max-inflight-entries", entries)
            speed = megabytes_per_second(master, seconds)
            print(f"| {entries} | {speed:.1f} | {master.client.info('raft')['raft_term'] - term} |", flush=True)
    print()


if __name__ == "__main__":
    main()
