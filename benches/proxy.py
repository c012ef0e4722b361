#!/usr/bin/env python3
"""What `proxy-port` costs on three servers without a cluster

Each round measures all ports in turn with redis-benchmark and 50 clients. The rates are in thousands of requests a
second, and each ratio compares two rates of one round.
"""

import argparse
import contextlib
import pathlib
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass

from servers import FILES, TIMEOUT_S, VALUE, Server, allow_files, command, free_port, rate, running, wait_for

CLIENTS = 50
LOADS = [(name, pipeline) for name in ("SET", "GET") for pipeline in (1, 16)]
# The keys that `rate` uses.
KEYS = 10_000
# The limit of the stored replies of a shard.
STORED_BYTES_MAX = 64 << 20
# How many pipelines each of the many clients sends, and their length.
PIPELINES, DEPTH = 3, 16

NORMAL, REPLICA, MASTER, BASELINE = "normal port", "proxy on a replica", "proxy on the master", "baseline"


@dataclass
class Trio:
    nodes: list[Server]

    def master(self) -> Server:
        wait_for("one master", lambda: len(self.with_role("master")) == 1)
        return self.with_role("master")[0]

    def replica(self) -> Server:
        return self.with_role("slave")[0]

    def with_role(self, role: str) -> list[Server]:
        return [node for node in self.nodes if node.client.info("replication")["role"] == role]

    def terms(self) -> list[int]:
        return [node.client.info("raft")["raft_term"] for node in self.nodes]

    def stored(self, field: str) -> int:
        """The largest value among the nodes."""
        return max(int(node.client.info("proxy")[field]) for node in self.nodes)


@contextlib.contextmanager
def three_servers(program: pathlib.Path, *flags: object) -> Iterator[Trio]:
    """Three voters with the keys that GET reads."""
    ports: set[int] = set()
    while len(ports) < 6:
        ports.add(free_port())
    normal, proxy = list(ports)[:3], list(ports)[3:]
    members = [f"127.0.0.1:{port}" for port in normal]
    with contextlib.ExitStack() as stack:
        nodes = []
        for port, proxy_port in zip(normal, proxy, strict=True):
            directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
            own = ("--port", port, "--proxy-port", proxy_port, "--bind", "127.0.0.1", "--dir", directory, "--save", "")
            process = stack.enter_context(running(program.resolve(), *own, *flags, "--initial-members", *members))
            nodes.append(Server(process, port, directory))
        wait_for(f"three nodes of {program}", lambda: all(node.is_ready() for node in nodes))
        trio = Trio(nodes)
        trio.master().load(command(b"SET", b"key:%012d" % number, VALUE) for number in range(KEYS))
        yield trio


def proxy_of(node: Server) -> Server:
    """The same server, at its proxy port."""
    return Server(node.process, int(node.client.config_get("proxy-port")["proxy-port"]), node.directory)


def measure_rates(ports: dict[str, Server], name: str, pipeline: int, rounds: int, seconds: float) -> list[str]:
    """The cells of one load's row."""
    flags = ("-t", name, "-c", CLIENTS, "-P", pipeline)
    # A short run warms each port up, and shows how many requests fill the time.
    warm_up = 100 * CLIENTS * pipeline
    counts = {label: max(warm_up, int(rate(at, warm_up, *flags) * 1000 * seconds)) for label, at in ports.items()}
    rates: dict[str, list[float]] = {label: [] for label in ports}
    for number in range(rounds):
        for label in list(ports)[:: -1 if number % 2 else 1]:
            rates[label].append(rate(ports[label], counts[label], *flags))

    def ratio(above: str, below: str) -> str:
        ratios = [ours / theirs for ours, theirs in zip(rates[above], rates[below], strict=True)]
        return f"{statistics.median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f})"

    cells = [f"`{name}`, -P {pipeline}", f"{statistics.median(rates[NORMAL]):,.1f}"]
    cells += [ratio(REPLICA, NORMAL), ratio(MASTER, NORMAL)]
    return cells + ([ratio(NORMAL, BASELINE)] if BASELINE in ports else [])


def print_rates(program: pathlib.Path, baseline: pathlib.Path | None, rounds: int, seconds: float) -> None:
    with contextlib.ExitStack() as stack:
        trios = [stack.enter_context(three_servers(each)) for each in (program, baseline) if each]
        head = ["", "normal port, k/s", f"{REPLICA} ÷ normal port", f"{MASTER} ÷ normal port"]
        head += ["normal port ÷ the baseline's"] if baseline else []
        print(f"Clients: {CLIENTS}. Rounds: {rounds}. Medians, with the least and the most.\n")
        print_row(head)
        print_row(["---"] * len(head))
        for name, pipeline in LOADS:
            master = trios[0].master()
            ports = {NORMAL: master, REPLICA: proxy_of(trios[0].replica()), MASTER: proxy_of(master)}
            ports |= {BASELINE: trios[1].master()} if baseline else {}
            terms = [trio.terms() for trio in trios]
            cells = measure_rates(ports, name, pipeline, rounds, seconds)
            if terms != [trio.terms() for trio in trios]:
                sys.exit("there was an election during the measurement: run it on an idle machine")
            print_row(cells)
    print()


def write_from_many_clients(trio: Trio, count: int) -> tuple[int, int]:
    """Returns the most sessions and reply bytes that a node stored meanwhile. The clients are gone afterwards."""
    proxy, sessions, size = proxy_of(trio.replica()), 0, 0
    # Each reply is the previous value.
    flags = ("-p", proxy.port, "-c", count, "-P", DEPTH, "-n", count * PIPELINES * DEPTH, "-r", KEYS, "-q")
    with running("redis-benchmark", *flags, "GETSET", "key:__rand_int__", VALUE.decode()) as load:
        deadline = time.monotonic() + TIMEOUT_S
        while load.returncode is None and time.monotonic() < deadline:
            with contextlib.suppress(subprocess.TimeoutExpired):
                load.wait(0.1)
            sessions = max(sessions, trio.stored("proxy_stored_sessions"))
            size = max(size, trio.stored("proxy_stored_reply_bytes"))
        if load.returncode != 0:
            errors = [list(node.client.info("errorstats")) for node in trio.nodes]
            sys.exit(f"redis-benchmark with {count} clients has failed. Errors: {errors}. Terms: {trio.terms()}")
    return sessions, size


def print_stored_replies(program: pathlib.Path, count: int) -> None:
    allow_files(count)
    with three_servers(program, "--maxclients", count + FILES) as trio:
        sessions, size = write_from_many_clients(trio, count)
        gone = time.monotonic()
        if not 0 < size <= STORED_BYTES_MAX:
            sys.exit(f"the stored replies took {size} bytes: expected 1 to {STORED_BYTES_MAX}")
        print_row([f"{count:,} clients, `GETSET` of {len(VALUE)} bytes, -P {DEPTH}", "most on a node", "0 after, s"])
        print_row(["---"] * 3)
        rows = [
            ("stored replies, KiB", "proxy_stored_reply_bytes", size / 1024),
            ("stored sessions", "proxy_stored_sessions", sessions),
        ]
        for label, field, most in rows:
            await_zero(trio, field)
            print_row([label, f"{most:,.0f}", f"{time.monotonic() - gone:.1f}"])
    print()


def await_zero(trio: Trio, field: str) -> None:
    wait_for(f"{field} to reach 0", lambda: trio.stored(field) == 0)


def print_row(cells: list[str]) -> None:
    print(f"| {' | '.join(cells)} |", flush=True)


def main() -> None:
    title = __doc__.split("\n", maxsplit=1)[0]
    parser = argparse.ArgumentParser(description=title)
    parser.add_argument("cairn", type=pathlib.Path, help="the program of Cairn's server")
    parser.add_argument("--baseline", type=pathlib.Path, help="another build, whose normal port is compared")
    parser.add_argument("--rounds", type=int, default=5, help="how often each port is measured (5)")
    parser.add_argument("--seconds", type=float, default=2, help="the length of each measurement (2)")
    parser.add_argument("--clients", type=int, default=10_000, help="the clients that store replies (10000)")
    parser.add_argument("--only", choices=["rates", "replies"], help="measure only this part")
    options = parser.parse_args()
    for program in (options.cairn, options.baseline):
        if program and not program.is_file():
            parser.error(f"{program}: there is no such program")
    print(f"### {title}\n")
    if options.only != "replies":
        print_rates(options.cairn, options.baseline, options.rounds, options.seconds)
    if options.only != "rates":
        print_stored_replies(options.cairn, options.clients)


if __name__ == "__main__":
    main()
