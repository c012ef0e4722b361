"""Compares what the cells of the documents show on Cairn with what they show on a real server, and with the documents.

Arguments: the results of `run.py` with Cairn and with the real server; "alone" or "cluster", for how Cairn ran.
"""

import itertools
import json
import re
import sys

# Where a document does not show what Redis answers: cell, step, what it shows, what is right, and why.
WRONG = [
    ("0.1", "the cell", "7.2.10", "7.2.4", "the version that its author had"),
    ("3.2", "EXPIRE session:user123:* 1800", "(integer) 3", "(integer) 0", "EXPIRE takes one key, not a pattern"),
    ("3.3", "ZCOUNT rate_limit:user123:api_call 1705315260 1705315320", "(integer) 3", "(integer) 0", "all scores are higher"),
]

# Cells that need something which is not there yet. One that works has to leave the list.
LATER = {}

# Cells that a cluster refuses, and its error. This one makes a node the replica of a server.
REFUSED = {"1.26": "not allowed in cluster mode"}

# Replies that differ from run to run, or from server to server.
VARIES = re.compile(r"(INFO|SLOWLOG|SRANDMEMBER|SPOP|BGREWRITEAOF)\b")
# The same in what a cell prints: such parts become equal.
PARTS = [
    # Cairn reports a later version of Redis than Valkey does.
    (re.compile(r"(?<=Redis version: )8\.2\.3"), "7.2.4"),
    # A real server may still be at the BGSAVE before.
    (re.compile(r"\(error\) ERR Background save already in progress"), "OK"),
    # redis-cli shows the duration of a command that took half a second, as the first ones of a new cluster may.
    (re.compile(r"\n\(\d+\.\d\ds\)"), ""),
    (re.compile(r"\d+ ops/sec \| [\d.]+s"), "ops/sec"),
    (re.compile(r"(?<=TTL: )3(600|59\d) seconds"), "an hour"),
    (re.compile(r"(?<=Random skill).*"), ""),
    (re.compile(r"<redis\..*>"), "<redis>"),
    (re.compile(r" +"), " "),
]


def main():
    with open(sys.argv[1]) as cairn, open(sys.argv[2]) as real:
        cairn, real = json.load(cairn), json.load(real)
    expected = {**LATER, **REFUSED} if sys.argv[3] == "cluster" else LATER
    faults, later = [], set()
    for cell, steps in cairn.items():
        wrong = []
        for (step, shown, documented), (_, right, _) in itertools.zip_longest(steps, real[cell], fillvalue=(None, None, None)):
            if right is None:
                right = documented
            elif documented is not None and plain(step, corrected(cell, step, documented)) != plain(step, right):
                faults.append(f"{cell}, {step}: the document shows\n{documented}\nand a real server\n{right}")
            if plain(step, shown) != plain(step, right):
                wrong.append(f"{cell}, {step}: Cairn shows\n{shown}\ninstead of\n{right}")
        if cell not in expected or (cell in REFUSED and not any(REFUSED[cell] in text for text in wrong)):
            faults += wrong
        elif wrong:
            later.add(cell)
    faults += [f"{cell} works: take it out of its list" for cell in expected if cell not in later]
    print(f"{len(cairn)} cells, {len(later)} need later work")
    sys.exit("\n\n".join(faults) or None)


def corrected(cell, step, documented):
    for place, at, shown, right, _ in WRONG:
        if (place, at) == (cell, step):
            assert shown in documented, f"{cell}, {step}: does not show {shown}"
            documented = documented.replace(shown, right)
    return documented


def plain(step, shown):
    """The text without what may differ."""
    if VARIES.match(step):
        return shown.splitlines()[0] if shown.startswith(("#", "(error)")) else "a reply"
    if re.match(r"SMEMBERS|SUNION|SINTER|SDIFF", step):
        return sorted(re.findall(r'".*"', shown))
    for pattern, same in PARTS:
        shown = pattern.sub(same, shown)
    # A set has no order.
    return re.sub(r"\{([^{}:]*)\}", lambda found: str(sorted(found[1].split(", "))), shown)


main()
