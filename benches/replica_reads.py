#!/usr/bin/env python3
"""Linearizable reads on a replica, beside reads on the master"""

import argparse
import pathlib

from relayed import Voters, three_voters
from servers import Server, free_port, print_ratio, rate, wait_for

GETS = ("-t", "get", "-c", 50)
COUNT = 100_000
LARGE = ("-d", 4096)


def master_cpu_us(master: Server, reader: Server) -> float:
    """The master's CPU time for each GET on the reader."""
    before = master.cpu_s()
    rate(reader, COUNT, *GETS)
    return (master.cpu_s() - before) / COUNT * 1e6


def relayed_bytes(voters: Voters, proxy: Server, reads: str) -> float:
    """The bytes between the nodes for each GET on a replica's proxy port."""
    proxy.client.config_set("proxy-reads", reads)
    if reads == "own-zone":
        count = proxy.client.info("proxy")["proxy_zone_reads"]
        wait_for(
            "a read in the zone",
            lambda: (proxy.client.get("key"), proxy.client.info("proxy")["proxy_zone_reads"] > count)[1],
        )
    before = voters.relayed_bytes.value
    rate(proxy, COUNT // 5, *GETS)
    return (voters.relayed_bytes.value - before) / (COUNT // 5)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cairn", type=pathlib.Path, help="the program of Cairn's server")
    parser.add_argument("--rounds", type=int, default=5, help="how often each figure is measured (5)")
    options = parser.parse_args()
    print(f"### {__doc__}\n\nRounds: {options.rounds}.\n")
    print("| 50 clients | on the replica | on the master | ratio (range) |\n| --- | --- | --- | --- |")
    with three_voters(options.cairn, None, lambda _: ("--replica-reads", "linearizable")) as voters:
        master = voters.master()
        replica = next(server for server in voters.servers if server is not master)
        rate(master, COUNT, "-t", "set", "-P", 16)
        print_ratio("GET, k/s", lambda: rate(replica, COUNT, *GETS), lambda: rate(master, COUNT, *GETS), options.rounds)
        cpu_us = (lambda: master_cpu_us(master, replica), lambda: master_cpu_us(master, master))
        print_ratio("the master's CPU time for a GET, µs", *cpu_us, options.rounds)
    proxy_ports = [free_port() for _ in range(3)]
    with three_voters(
        options.cairn, lambda _source, _target: 0, lambda number: ("--proxy-port", proxy_ports[number])
    ) as voters:
        master = voters.master()
        replica, port = next(pair for pair in zip(voters.servers, proxy_ports, strict=True) if pair[0] is not master)
        proxy = Server(replica.process, port, replica.directory)
        rate(master, COUNT, "-t", "set", "-P", 16, *LARGE)
        counts = (lambda: relayed_bytes(voters, proxy, "own-zone"), lambda: relayed_bytes(voters, proxy, "leader"))
        print_ratio("bytes between zones for a GET of 4 KiB on the proxy port", *counts, options.rounds)
    print()


if __name__ == "__main__":
    main()
