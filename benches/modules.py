#!/usr/bin/env python3
"""Small commands of a module in C beside the same in Lua, on one Cairn, in thousands of requests a second

50 clients use 10,000 keys. `cairn-admin` must lie beside the server, and needs clang.
"""

import argparse
import pathlib
import statistics
import subprocess
import tempfile

from servers import SYNCED, Server, rate, started

KEY = "counter:__rand_int__"
COUNT = """if tonumber(redis.call('GET', KEYS[1]) or 0) >= tonumber(ARGV[1]) then return nil end
return redis.call('INCR', KEYS[1])"""
HELD = "return redis.call('GET', KEYS[1]) == ARGV[1] and 1 or 0"
SUM = """local text, total = ARGV[1], 0
for at = 1, #text do total = (total * 31 + string.byte(text, at)) % 65521 end
return total"""

# The command of modules.c, the script, and their argument.
CASES = {
    "`GET`, compare, `INCR`": ("BENCH.COUNT", COUNT, "1000000"),
    "`GET`, compare": ("BENCH.HELD", HELD, "7"),
    "checksum of 256 bytes": ("BENCH.SUM", SUM, "x" * 256),
}


def print_rows(server: Server, count: int, rounds: int) -> None:
    for name, (command, script, argument) in CASES.items():
        forms = [(command, KEY, argument), ("EVALSHA", server.client.script_load(script), 1, KEY, argument)]
        for depth, requests in ((1, count), (16, 4 * count)):
            pairs = [[rate(server, requests, "-P", depth, *words) for words in forms] for _ in range(rounds)]
            module, lua = (statistics.median(side) for side in zip(*pairs, strict=True))
            ratios = [ours / theirs for ours, theirs in pairs]
            ratio = f"{statistics.median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f})"
            print(f"| {name}, -P {depth} | {module:.0f} | {lua:.0f} | {ratio} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cairn", type=pathlib.Path, help="the program of Cairn's server")
    parser.add_argument("--count", type=int, default=100_000, help="how many requests (100000)")
    parser.add_argument("--rounds", type=int, default=5, help="how often each form is measured (5)")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        source, module = pathlib.Path(__file__).with_suffix(".c"), pathlib.Path(folder, "bench.wasm")
        subprocess.run([options.cairn.with_name("cairn-admin"), "module", "build", source, "-o", module], check=True)
        with started(options.cairn, *SYNCED, "--loadmodule", module) as server:
            print("| | module | Lua | module ÷ Lua (least to most) |\n| --- | --- | --- | --- |")
            print_rows(server, options.count, options.rounds)


if __name__ == "__main__":
    main()
