#!/usr/bin/env python3
"""Job queues and scripts on hot keys, beside a Valkey that syncs every write."""

import asyncio
import contextlib
import pathlib
import time
import uuid
from collections.abc import Callable, Iterator
from functools import partial

import bullmq  # type: ignore[import-untyped]
from proxy import print_row, proxy_of
from servers import (
    SYNCED,
    TIMEOUT_S,
    Server,
    cluster_tool,
    free_port,
    peer_parser,
    print_ratio,
    rate,
    started,
    wait_for,
)

JOB_COUNT = 1000
CONCURRENCY = 16
LIMITER = "local n = redis.call('incr', KEYS[1]) if n == 1 then redis.call('expire', KEYS[1], 60) end return n"


async def drain_queue(server: Server, prefix: str) -> float:
    """Fills a queue, and returns how many thousand jobs a second one worker takes from it."""
    options = {"prefix": prefix, "connection": f"redis://127.0.0.1:{server.port}"}
    queue = bullmq.Queue(uuid.uuid4().hex, options)
    await queue.addBulk([{"name": "job", "data": number} for number in range(JOB_COUNT)])
    waiting = set(range(JOB_COUNT))
    drained = asyncio.Event()

    async def process(job: bullmq.Job, _token: str) -> None:
        waiting.discard(int(job.id) - 1)
        if not waiting:
            drained.set()

    began = time.monotonic()
    worker = bullmq.Worker(queue.name, process, {**options, "concurrency": CONCURRENCY})
    await asyncio.wait_for(drained.wait(), TIMEOUT_S)
    seconds = time.monotonic() - began
    await worker.close()
    await queue.close()
    return JOB_COUNT / seconds / 1000


def job_rate(prefix: str, server: Server) -> float:
    return asyncio.run(drain_queue(server, prefix))


def limiter_rate(server: Server) -> float:
    return rate(server, 40_000, "-c", 50, "EVALSHA", server.client.script_load(LIMITER), 1, "limit")


@contextlib.contextmanager
def three_shards(program: pathlib.Path) -> Iterator[Server]:
    """Yields the proxy port of one of three masters."""
    with contextlib.ExitStack() as stack:
        flags = ("--cluster-enabled", "yes", "--proxy-port")
        nodes = [stack.enter_context(started(program, *flags, free_port())) for _ in range(3)]
        cluster_tool("create", *(node.address for node in nodes))
        entry = proxy_of(nodes[0])
        wait_for("three shards", entry.is_ready)
        yield entry


def compare(label: str, measure: Callable[[Server], float], ours: Server, theirs: Server, rounds: int) -> None:
    print_ratio(label, partial(measure, ours), partial(measure, theirs), rounds)


def main() -> None:
    options = peer_parser(__doc__).parse_args()
    print_row(["", "Cairn, k/s", "Valkey, k/s", "Cairn ÷ Valkey (range)"])
    print_row(["---"] * 4)
    with started(options.valkey, *SYNCED) as valkey:
        with started(options.cairn) as server:
            compare("BullMQ, one server", partial(job_rate, "bull"), server, valkey, options.rounds)
            compare("a rate limiter's script, 50 clients on one key", limiter_rate, server, valkey, options.rounds)
        with three_shards(options.cairn) as proxy:
            for label, prefix in (("with a hash tag", "{bull}"), ("without a hash tag", "bull")):
                compare(f"BullMQ, three shards, {label}", partial(job_rate, prefix), proxy, valkey, options.rounds)


if __name__ == "__main__":
    main()
