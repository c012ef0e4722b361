#!/usr/bin/env python3
"""What a transaction across shards costs on the proxy port of six nodes

Each round measures all cases in turn with one client. A ratio compares two median latencies of one round.
"""

import argparse
import contextlib
import pathlib
import socket
import statistics
import threading
import time
from collections.abc import Iterator

from proxy import print_row, proxy_of
from servers import Server, cluster_tool, command, free_port, started, wait_for

# The hash tags {a} and {b} are on two shards.
ONE_SHARD, TWO_SHARDS = (b"{a}1", b"{a}2"), (b"{a}1", b"{b}1")
LONG_LISTS = (b"{a}long", b"{b}long")
ELEMENTS = 1_000_000
HOT_CLIENTS = 50
SCRIPT = b"redis.call('lpush', KEYS[1], 1) return redis.call('lpush', KEYS[2], 1)"

Keys = tuple[bytes, bytes]


def multi(keys: Keys) -> bytes:
    return command(b"MULTI") + b"".join(command(b"LPUSH", key, b"1") for key in keys) + command(b"EXEC")


def script(keys: Keys) -> bytes:
    return command(b"EVAL", SCRIPT, b"2", *keys)


def mset(keys: Keys) -> bytes:
    return command(b"MSET", keys[0] + b"s", b"1", keys[1] + b"s", b"1")


def mget(keys: Keys) -> bytes:
    return command(b"MGET", keys[0] + b"s", keys[1] + b"s")


# Each case has its request on one shard, its request on two shards, and the number of lines of the reply.
CASES = {
    "`MULTI` with two `LPUSH`": (multi(ONE_SHARD), multi(TWO_SHARDS), 6),
    "the same, on lists of a million elements": (multi(ONE_SHARD), multi(LONG_LISTS), 6),
    "a script with two `LPUSH`": (script(ONE_SHARD), script(TWO_SHARDS), 1),
    "`MSET`": (mset(ONE_SHARD), mset(TWO_SHARDS), 1),
    "`MGET`": (mget(ONE_SHARD), mget(TWO_SHARDS), 5),
}


@contextlib.contextmanager
def six_nodes(program: pathlib.Path) -> Iterator[Server]:
    """Yields the proxy port of the first node."""
    with contextlib.ExitStack() as stack:
        nodes = []
        for _ in range(6):
            flags = ("--cluster-enabled", "yes", "--proxy-port", free_port())
            nodes.append(stack.enter_context(started(program, *flags)))
        cluster_tool("create", *(node.address for node in nodes), "--cluster-replicas", 1)
        entry = proxy_of(nodes[0])
        wait_for("three shards", entry.is_ready)
        yield entry


def latencies(client: socket.socket, request: bytes, lines: int, seconds: float) -> list[float]:
    """Repeats a request for this long. Returns its latencies in ms."""
    times, end = [], time.perf_counter() + seconds
    with client.makefile("rb") as replies:
        while (began := time.perf_counter()) < end:
            client.sendall(request)
            for _ in range(lines):
                if (line := replies.readline())[:1] in (b"", b"-"):
                    raise RuntimeError(f"the reply is {line!r}")
            times.append((time.perf_counter() - began) * 1000)
    return times


def median_latency(entry: Server, request: bytes, lines: int, seconds: float) -> float:
    with entry.connect() as client:
        return statistics.median(latencies(client, request, lines, seconds))


def ratio(above: list[float], below: list[float]) -> str:
    ratios = [ours / theirs for ours, theirs in zip(above, below, strict=True)]
    return f"{statistics.median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f})"


def print_latencies(entry: Server, baseline: Server | None, rounds: int, seconds: float) -> None:
    head = ["", "one shard, ms", "two shards, ms", "two ÷ one (range)"]
    head += ["one shard ÷ the baseline's (range)"] if baseline else []
    print_row(head)
    print_row(["---"] * len(head))
    for label, (on_one, on_two, lines) in CASES.items():
        runs = [(entry, on_one), (entry, on_two), *([(baseline, on_one)] if baseline else [])]
        measured = [[median_latency(at, request, lines, seconds) for at, request in runs] for _ in range(rounds)]
        one, two, *old = map(list, zip(*measured, strict=True))
        cells = [label, f"{statistics.median(one):.2f}", f"{statistics.median(two):.2f}", ratio(two, one)]
        print_row(cells + [ratio(one, times) for times in old])
    print()


def print_pipelines(entry: Server, rounds: int, seconds: float) -> None:
    keys = [b"%d" % number for number in range(200)]
    pipelines = {
        "`SET`": [command(b"SET", key, b"1") for key in keys],
        "`ZINCRBY`": [command(b"ZINCRBY", b"z" + key, b"1", b"1") for key in keys],
        "`SET` and `LPUSH` to one queue": [
            command(*words) for key in keys[:100] for words in ((b"SET", key, b"1"), (b"LPUSH", b"q", key))
        ],
        "`MSET` on two shards": [mset(TWO_SHARDS)] * len(keys),
    }

    def measure(order: bytes, requests: list[bytes]) -> float:
        entry.load(iter([command(b"CONFIG", b"SET", b"proxy-pipeline-order", order)]))
        # A score is a bulk string of two lines.
        lines = sum(2 if b"ZINCRBY" in request else 1 for request in requests)
        return median_latency(entry, b"".join(requests), lines, seconds)

    print_row(["a pipeline of 200 commands", "`shard`, ms", "`queues` ÷ `shard` (range)", "`strict` ÷ `shard` (range)"])
    print_row(["---"] * 4)
    for label, requests in pipelines.items():
        measured = [[measure(order, requests) for order in (b"shard", b"strict", b"queues")] for _ in range(rounds)]
        shard, strict, queues = map(list, zip(*measured, strict=True))
        print_row([label, f"{statistics.median(shard):.2f}", ratio(queues, shard), ratio(strict, shard)])
    print()


def print_hot_pair(entry: Server, seconds: float) -> None:
    results: list[list[float]] = []

    def transfer() -> None:
        with entry.connect() as client:
            results.append(latencies(client, multi(TWO_SHARDS), 6, seconds))

    threads = [threading.Thread(target=transfer) for _ in range(HOT_CLIENTS)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if len(results) != HOT_CLIENTS:
        raise RuntimeError("a client has failed")
    counts = [len(times) for times in results]
    print(
        f"{HOT_CLIENTS} clients on one pair of keys: {sum(counts) / seconds:,.0f} transactions a second, "
        f"{min(counts)} to {max(counts)} of each client; the slowest took {max(map(max, results)):,.0f} ms.\n"
    )


def main() -> None:
    title = __doc__.split("\n", maxsplit=1)[0]
    parser = argparse.ArgumentParser(description=title)
    parser.add_argument("cairn", type=pathlib.Path, help="the program of Cairn's server")
    parser.add_argument("--baseline", type=pathlib.Path, help="another build, whose work on one shard is compared")
    parser.add_argument("--rounds", type=int, default=5, help="how often each case is measured (5)")
    parser.add_argument("--seconds", type=float, default=1, help="the length of each measurement (1)")
    options = parser.parse_args()
    for program in (options.cairn, options.baseline):
        if program and not program.is_file():
            parser.error(f"{program}: there is no such program")
    print(f"### {title}\n")
    with contextlib.ExitStack() as stack:
        entry = stack.enter_context(six_nodes(options.cairn))
        baseline = stack.enter_context(six_nodes(options.baseline)) if options.baseline else None
        entry.load(command(b"RPUSH", key, *[b"1"] * 1000) for key in LONG_LISTS for _ in range(ELEMENTS // 1000))
        print_latencies(entry, baseline, options.rounds, options.seconds)
        print_pipelines(entry, options.rounds, options.seconds)
        print_hot_pair(entry, options.rounds * options.seconds)


if __name__ == "__main__":
    main()
