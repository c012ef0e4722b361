#!/usr/bin/env python3
"""Three masters with a replica each under `redis-benchmark --cluster`, in thousands of requests a second

All nodes sync each write. Cairn answers when two of three disks have it, Valkey when the master's has.
"""

import contextlib
import pathlib

from servers import (
    SYNCED,
    Figures,
    Server,
    cluster_tool,
    compare,
    rate,
    started,
    wait_for,
)


def is_whole(node: Server) -> bool:
    info = node.client.info()
    is_ok = "state:ok" in node.client.execute_command("CLUSTER", "INFO")
    is_linked = info["connected_slaves"] > 0 or info.get("master_link_status") == "up"
    return bool(is_ok and is_linked and not info.get("cairn_underreplicated_shards"))


def measure(program: pathlib.Path, count: int) -> Figures:
    with contextlib.ExitStack() as stack:
        flags = ("--cluster-enabled", "yes", "--repl-diskless-sync-delay", 0, "--auto-aof-rewrite-percentage", 0, *SYNCED)
        nodes = [stack.enter_context(started(program, *flags)) for _ in range(6)]
        cluster_tool("create", *(node.address for node in nodes), "--cluster-replicas", 1)
        wait_for("a whole cluster", lambda: all(is_whole(node) for node in nodes))
        return {
            f"`{name}`, -P {pipeline}": rate(nodes[0], count * min(pipeline, 4) * scale, "--cluster", "-t", name, "-P", pipeline)
            for name, scale in (("SET", 1), ("GET", 3))
            for pipeline in (1, 16)
        }


if __name__ == "__main__":
    compare(__doc__, measure, count=80_000, rounds=3)
