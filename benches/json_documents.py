#!/usr/bin/env python3
"""JSON: thousands of requests a second, and the memory of documents

The second program must be a Redis with JSON, such as a script that adds `--loadmodule`. Both servers sync each
write before they answer, and 50 clients send one command at a time.
"""

import json
import pathlib
import random
from collections.abc import Callable
from typing import Any

from servers import SYNCED, Figures, Server, command, compare, rate, started

KEY = "order:__rand_int__"
DOCUMENTS = 10_000
ORDERS_IN_LARGE = 10_000


def order(number: int) -> dict[str, Any]:
    """A document of about 1 KB."""
    dice = random.Random(number)
    items = [
        {
            "sku": f"{dice.getrandbits(48):012x}",
            "title": f"Item {dice.getrandbits(64):x}",
            "count": dice.randint(1, 9),
            "price": dice.randint(1, 99_999) / 100,
        }
        for _ in range(10)
    ]
    customer = {"name": f"Customer {number}", "email": f"customer{number}@example.org", "tags": ["new", "newsletter"]}
    return {"id": number, "paid": False, "visits": 0, "customer": customer, "items": items, "note": None}


def embedding(number: int) -> dict[str, Any]:
    dice = random.Random(number)
    return {"id": number, "vector": [dice.uniform(-1, 1) for _ in range(384)]}


def text(document: object) -> str:
    return json.dumps(document, separators=(",", ":"))


def bytes_each(server: Server, prefix: str, make: Callable[[int], object]) -> float:
    """Loads documents, and returns their average `MEMORY USAGE`."""
    server.load(
        command(b"JSON.SET", f"{prefix}:{number:012}".encode(), b"$", text(make(number)).encode())
        for number in range(DOCUMENTS)
    )
    return sum(server.client.memory_usage(f"{prefix}:{number:012}") for number in range(100)) / 100


def measure(program: pathlib.Path, count: int) -> Figures:
    with started(program, *SYNCED, "--auto-aof-rewrite-percentage", 0) as server:
        figures = {"`MEMORY USAGE` of a document of 1 KB": bytes_each(server, "order", order)}
        figures["`MEMORY USAGE` of 384 floats"] = bytes_each(server, "embedding", embedding)
        large = {f"order{number}": order(number) for number in range(ORDERS_IN_LARGE)}
        server.client.execute_command("JSON.SET", "large", "$", text(large))
        loads = {
            "`JSON.GET` of 1 KB": ("JSON.GET", KEY),
            "`JSON.GET` of a member": ("JSON.GET", KEY, "$.customer.name"),
            "`JSON.GET` with a filter": ("JSON.GET", KEY, "$.items[?(@.price<500)].sku"),
            "`JSON.SET` of a member": ("JSON.SET", KEY, "$.note", '"urgent"'),
            "`JSON.NUMINCRBY`": ("JSON.NUMINCRBY", KEY, "$.visits", 1),
            "`JSON.NUMINCRBY` in 10 MB": ("JSON.NUMINCRBY", "large", "$.order5000.items[5].count", 1),
            "`JSON.ARRAPPEND` in 10 MB": ("JSON.ARRAPPEND", "large", "$.order5000.customer.tags", '"tag"'),
            "`JSON.SET` of 1 KB": ("JSON.SET", KEY, "$", text(order(0))),
        }
        return figures | {name: rate(server, count, *words) for name, words in loads.items()}


if __name__ == "__main__":
    compare(__doc__, measure, count=50_000, rounds=3)
