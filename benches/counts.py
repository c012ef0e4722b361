#!/usr/bin/env python3
"""Instructions, allocations, system calls and wake-ups for a request, beside the recorded values. Needs valgrind."""

import argparse
import json
import pathlib
import subprocess
import tempfile

from cost import counters
from servers import Figures, Server
from setups import SMALL_VALUES, cairn

RECORD = pathlib.Path(__file__).with_suffix(".json")
# Counts need fewer requests than rates, and valgrind is slow.
LOADS = [load._replace(requests=load.requests // 5) for load in SMALL_VALUES]
ROLES = {1: ["one server"], 3: ["leader", "follower"]}
COLUMNS = ["instructions", "allocations", "system calls", "wake-ups"]
ALLOCATORS = ("__rust_alloc", "__rust_alloc_zeroed", "__rust_realloc")
# Under valgrind a server is too slow for the usual timeout.
PATIENT = ("--election-timeout-ms", 2000, 4000)


def read_profile(path: pathlib.Path) -> Figures:
    """Sums up a dump of callgrind. The allocations are missing if the program has no symbols."""
    figures: Figures = {}
    function = callee = previous = ""
    clock_reads = 0
    for line in path.read_text().splitlines():
        if line.startswith("fn="):
            function = line
        elif line.startswith("cfn="):
            callee = line
        elif line.startswith("calls=") and callee.endswith(ALLOCATORS):
            figures["allocations"] = figures.get("allocations", 0) + int(line.removeprefix("calls=").split()[0])
        elif line.startswith("totals:"):
            instructions, calls = map(int, line.split()[1:3])
            figures |= {"instructions": instructions, "system calls": calls - clock_reads}
        elif "clock" in function and "=" not in line and not previous.startswith("calls="):
            # Only under valgrind is reading the clock a system call.
            clock_reads += sum(map(int, line.split()[2:3]))
        previous = line
    return figures


def tell_callgrind(nodes: list[Server], order: str) -> None:
    for node in nodes:
        subprocess.run(["vgdb", f"--pid={node.process.pid}", order], capture_output=True, check=True)


def profile(program: pathlib.Path, count: int, dumps: pathlib.Path) -> dict[str, Figures]:
    flags = ("--collect-systime=yes", "--compress-strings=no", f"--callgrind-out-file={dumps}/%p")
    rows = {}
    with cairn(program, count, ("valgrind", "--tool=callgrind", "--trace-children=yes", *flags), PATIENT) as nodes:
        for number, load in enumerate(LOADS, 1):
            tell_callgrind(nodes, "zero")
            load.run(nodes[0])
            tell_callgrind(nodes, "dump")
            for role, node in zip(ROLES[count], nodes, strict=False):
                dump = (dumps / f"{node.process.pid}.{number}").rename(dumps / f"{role.split()[0]}.{number}")
                rows[f"{role}: {load}"] = {name: total / load.requests for name, total in read_profile(dump).items()}
    return rows


def add_wake_ups(program: pathlib.Path, count: int, rows: dict[str, Figures]) -> None:
    with cairn(program, count) as nodes:
        for load in LOADS:
            before = [counters(node)[1] for node in nodes]
            load.run(nodes[0])
            for role, node, first in zip(ROLES[count], nodes, before, strict=False):
                rows[f"{role}: {load}"]["wake-ups"] = (counters(node)[1] - first) / load.requests


def text(value: float | None) -> str:
    return "–" if value is None else f"{value:,.{0 if value >= 100 else 2}f}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cairn", type=pathlib.Path, help="the program of Cairn's server, with its symbols")
    parser.add_argument("--record", action="store_true", help=f"replace the values in {RECORD.name}")
    parser.add_argument("--dumps", type=pathlib.Path, help="keep callgrind's profiles in this directory")
    options = parser.parse_args()
    rows: dict[str, Figures] = {}
    with tempfile.TemporaryDirectory() as scratch:
        for count in ROLES:
            rows |= profile(options.cairn, count, (options.dumps or pathlib.Path(scratch)).resolve())
            add_wake_ups(options.cairn, count, rows)
    rows = {name: row for name, row in rows.items() if not name.startswith("follower: `GET`")}
    recorded = json.loads(RECORD.read_text())
    print(f"| for a request: now (recorded) | {' | '.join(COLUMNS)} |\n|{' --- |' * (len(COLUMNS) + 1)}")
    for name, row in rows.items():
        cells = (f"{text(row.get(column))} ({text(recorded.get(name, {}).get(column))})" for column in COLUMNS)
        print(f"| {name} | {' | '.join(cells)} |")
    if options.record:
        rounded = {name: {column: round(value, 2) for column, value in row.items()} for name, row in rows.items()}
        RECORD.write_text(json.dumps(rounded, indent=2) + "\n")


if __name__ == "__main__":
    main()
