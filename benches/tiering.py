#!/usr/bin/env python3
"""More data than memory

One server with maxmemory-resident is compared with one without, and its cold reads with those of fio. The first server
and fio run in a memory cgroup, so that the page cache cannot hold their files. That needs root.
"""

import argparse
import contextlib
import json
import os
import pathlib
import shlex
import subprocess
import tempfile
from collections.abc import Iterator

from servers import Server, command, rate, running, started

VALUE_BYTES = 4096
HOT_KEYS = 10_000
HOT_READS = 500_000
CLIENTS = 50
# As many reads at once as a server has threads for them.
COLD_READERS = 8


@contextlib.contextmanager
def cgroup(limit_bytes: int) -> Iterator[pathlib.Path]:
    """The file of processes of a new memory cgroup. With cgroup v1 it is within this process's own."""
    own = dict(line.split(":")[1:] for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines())
    parent, limit = (f"memory{own['memory']}", "memory.limit_in_bytes") if "memory" in own else ("", "memory.max")
    group = pathlib.Path("/sys/fs/cgroup", parent, f"cairn-tiering-{os.getpid()}")
    group.mkdir()
    try:
        (group / limit).write_text(str(limit_bytes))
        yield group / "cgroup.procs"
    finally:
        group.rmdir()


@contextlib.contextmanager
def within(processes: pathlib.Path, program: pathlib.Path | str) -> Iterator[pathlib.Path]:
    """A script that runs a program in a cgroup."""
    with tempfile.TemporaryDirectory() as directory:
        script = pathlib.Path(directory, "run")
        script.write_text(f'#!/bin/sh\necho $$ > {processes} && exec {shlex.quote(str(program))} "$@"\n')
        script.chmod(0o700)
        yield script


def fill(server: Server, count: int) -> None:
    for first in range(0, count, HOT_KEYS):
        numbers = range(first, min(first + HOT_KEYS, count))
        server.load(command(b"SET", b"key:%012d" % number, os.urandom(VALUE_BYTES)) for number in numbers)


def get(server: Server, requests: int, keys: int, clients: int) -> float:
    return rate(server, requests, "-r", keys, "-c", clients, "GET", "key:__rand_int__")


def measure_keys(server: Server, count: int) -> dict[str, float]:
    fill(server, count)
    get(server, HOT_READS, HOT_KEYS, CLIENTS)
    figures = {"GET of hot keys": get(server, HOT_READS, HOT_KEYS, CLIENTS)}
    other = ("-p", server.port, "-c", 1, "-r", count, "-n", 2 * 10**9, "GET", "key:__rand_int__")
    with running("redis-benchmark", *other):
        figures["the same, while one client reads all keys"] = get(server, HOT_READS, HOT_KEYS, CLIENTS)
    figures["GET of all keys"] = get(server, count // 2, count, COLD_READERS)
    return figures


def measure_queue(server: Server, count: int) -> dict[str, float]:
    flags = ("-c", CLIENTS, "-P", 4)
    push = rate(server, count, *flags, "LPUSH", "queue", "x" * VALUE_BYTES)
    return {"LPUSH of a backlog": push, "RPOP of it": rate(server, count, *flags, "RPOP", "queue")}


def fio_rate(processes: pathlib.Path, size_bytes: int) -> float:
    """Thousands of random reads a second."""
    with tempfile.TemporaryDirectory() as directory, within(processes, "fio") as fio:
        flags = f"--name=cold --filename={directory}/file --size={size_bytes} --rw=randread --bs={VALUE_BYTES}"
        flags += f" --numjobs={COLD_READERS} --group_reporting --time_based --runtime=10 --output-format=json"
        report = subprocess.check_output([fio, *flags.split()])
    return float(json.loads(report)["jobs"][0]["read"]["iops"]) / 1000


def main() -> None:
    parser = argparse.ArgumentParser(description="More data than memory")
    parser.add_argument("cairn", type=pathlib.Path, help="the program of Cairn's server")
    parser.add_argument("--resident-mb", type=int, default=256, help="maxmemory-resident; the cgroup has twice that")
    options = parser.parse_args()
    resident_bytes = options.resident_mb << 20
    print("| thousands a second | with the limit | without | ratio |\n| --- | --- | --- | --- |")
    with cgroup(2 * resident_bytes) as processes, within(processes, options.cairn.resolve()) as confined:
        for measure, factor in ((measure_keys, 5), (measure_queue, 10)):
            count = factor * 2 * resident_bytes // VALUE_BYTES
            with started(confined, "--maxmemory-resident", resident_bytes) as server:
                limited = measure(server, count)
            with started(options.cairn) as server:
                unlimited = measure(server, count)
            for name, ours in limited.items():
                print(f"| {name} | {ours:.1f} | {unlimited[name]:.1f} | {ours / unlimited[name]:.2f} |", flush=True)
        print(f"\nfio: {fio_rate(processes, 10 * resident_bytes):.1f} thousand reads a second")


if __name__ == "__main__":
    main()
