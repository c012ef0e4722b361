#!/usr/bin/env python3
"""Search: nearest vectors against hnswlib, a query by tag and range, and what building an index costs

It needs the packages numpy and hnswlib. The vectors have 384 dimensions and, like embeddings, lie near a space of 24.
Both sides use M 16, EF_CONSTRUCTION 200, one thread, and the least EF_RUNTIME that finds 95 % of the ten nearest.
"""

import argparse
import itertools
import pathlib
import random
import statistics
import time
from collections.abc import Callable, Iterator
from typing import Any

import hnswlib  # type: ignore[import-not-found, import-untyped, unused-ignore]
import numpy
from servers import Server, command, p99, print_ratio, started, wait_for

DIMENSIONS = 384
QUERY_COUNT = 2000
RECALL_MIN = 0.95
ROUNDS = 7
FLAGS = ("--appendfsync", "everysec", "--io-threads", 1, "--search-timeout", 0)

# Finds the ten nearest of each query with this EF_RUNTIME, and says how many seconds that took.
Searcher = Callable[[int], tuple[float, list[list[int]]]]


def words(line: str) -> list[bytes]:
    return line.encode().split()


def embeddings(count: int, seed: int) -> Any:
    shared, own = numpy.random.default_rng(0), numpy.random.default_rng(seed)
    centres, projection = shared.normal(size=(100, 24)), shared.normal(size=(24, DIMENSIONS))
    points = (centres[own.integers(100, size=count)] + own.normal(size=(count, 24))) @ projection
    points += own.normal(size=points.shape)
    return (points / numpy.linalg.norm(points, axis=1, keepdims=True)).astype("<f4")


def pipelined(server: Server, commands: list[bytes]) -> tuple[float, bytes]:
    """Sends the commands fifty at a time. Returns the seconds and the replies."""
    batches = [b"".join(commands[at : at + 50]) + command(b"PING") for at in range(0, len(commands), 50)]
    with server.connect() as client:
        replies, start = bytearray(), time.monotonic()
        for batch in batches:
            client.sendall(batch)
            replies += client.recv(1 << 20)
            while not replies.endswith(b"+PONG\r\n"):
                replies += client.recv(1 << 20)
        return time.monotonic() - start, bytes(replies)


def wait_until_idle(server: Server, field: str) -> str:
    """Waits until a field of INFO is 0. Says how long that took, and how long GET and SET took meanwhile."""
    start = time.monotonic()
    times: dict[str, list[float]] = {"GET probe": [0.0], "SET probe 1": [0.0]}
    while server.client.info("search")[field]:
        for line in list(times) * 50:
            before = time.monotonic()
            server.client.execute_command(*line.split())
            times[line].append(1000 * (time.monotonic() - before))
            time.sleep(0.002)
    delays = [
        f"{line[:3]}: 99 % within {p99(all_ms):.1f} ms, at most {max(all_ms):.1f} ms" for line, all_ms in times.items()
    ]
    return f"{time.monotonic() - start:.0f} s ({'; '.join(delays)})"


def cairn_searcher(server: Server, vectors: Any, queries: Any) -> Searcher:
    server.load(command(b"HSET", b"v:%d" % at, b"v", vector.tobytes()) for at, vector in enumerate(vectors))
    field = f"v VECTOR HNSW 6 TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC COSINE"
    server.client.execute_command(*words(f"FT.CREATE vectors PREFIX 1 v: SCHEMA {field}"))
    wait_until_idle(server, "search_indexes_building")
    print("linking the vectors:", wait_until_idle(server, "search_vectors_waiting"))

    def search(ef: int) -> tuple[float, list[list[int]]]:
        head = (
            b"FT.SEARCH",
            b"vectors",
            b"*=>[KNN 10 @v $q EF_RUNTIME %d AS d]" % ef,
            *words("NOCONTENT SORTBY d DIALECT 2 PARAMS 2 q"),
        )
        seconds, replies = pipelined(server, [command(*head, query.tobytes()) for query in queries])
        keys = [int(line[2:]) for line in replies.split(b"\r\n") if line.startswith(b"v:")]
        return seconds, [keys[at : at + 10] for at in range(0, len(keys), 10)]

    return search


def hnswlib_searcher(vectors: Any, queries: Any) -> Searcher:
    index = hnswlib.Index("cosine", DIMENSIONS)
    index.init_index(len(vectors), M=16, ef_construction=200)
    index.add_items(vectors)

    def search(ef: int) -> tuple[float, list[list[int]]]:
        index.set_ef(ef)
        start = time.monotonic()
        found = index.knn_query(queries, 10, num_threads=1)[0]
        return time.monotonic() - start, found.tolist()

    return search


def measure_vectors(program: pathlib.Path, count: int) -> None:
    vectors, queries = embeddings(count, 1), embeddings(QUERY_COUNT, 2)
    truth = [set(numpy.argpartition(-(vectors @ query), 10)[:10].tolist()) for query in queries[:500]]

    def recall(search: Searcher, ef: int) -> float:
        return statistics.mean(len(exact & set(found)) / 10 for exact, found in zip(truth, search(ef)[1], strict=False))

    with started(program, *FLAGS) as server:
        sides = {"Cairn": cairn_searcher(server, vectors, queries), "hnswlib": hnswlib_searcher(vectors, queries)}
        efs = {
            name: next(ef for ef in range(10, 1000, 2) if recall(search, ef) >= RECALL_MIN)
            for name, search in sides.items()
        }
        rounds = [{name: QUERY_COUNT / search(efs[name])[0] for name, search in sides.items()} for _ in range(ROUNDS)]
        for name, search in sides.items():
            rate = statistics.median(one[name] for one in rounds)
            print(f"{name}: recall {recall(search, efs[name]):.3f} at EF_RUNTIME {efs[name]}, {rate:,.0f} queries/s")
        ratios = [one["Cairn"] / one["hnswlib"] for one in rounds]
        print(f"ratio: {statistics.median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f})")


def documents(count: int) -> Iterator[bytes]:
    source = random.Random(1)
    for at in range(count):
        title = " ".join(f"w{int(source.paretovariate(0.4)) % 50_000}" for _ in range(8))
        yield command(
            *words(f"HSET d:{at} shop s{source.randrange(100)} price {source.random() * count} title"), title.encode()
        )


def measure_documents(program: pathlib.Path, count: int) -> None:
    with started(program, *FLAGS) as server:
        server.load(documents(count))
        # The load ends with a snapshot, which would delay clients too.
        time.sleep(count / 100_000)
        before = server.client.info("memory")["allocator_allocated"]
        server.client.execute_command(*words("FT.CREATE shop PREFIX 1 d: SCHEMA shop TAG price NUMERIC title TEXT"))
        built = wait_until_idle(server, "search_indexes_building")
        index_bytes = server.client.info("memory")["allocator_allocated"] - before
        # The tag and the range each match 10,000 of a million documents.
        starts = random.Random(2).choices(range(count - 10_000), k=500)
        queries = [
            command(b"FT.SEARCH", b"shop", b"@shop:{s%d} @price:[%d %d]" % (at % 100, at, at + 10_000)) for at in starts
        ]
        times = sorted(1000 * pipelined(server, [query])[0] for query in queries)
        print(f"{count:,} documents: built in {built}; {index_bytes / count:.0f} bytes of index for each")
        print(f"a query that matches a hundred: median {times[250]:.2f} ms, 99 % within {times[495]:.2f} ms")


def indexing_cpu_s(program: pathlib.Path, count: int) -> float:
    """The CPU time for an index of texts with 100 words each, whose frequencies follow Zipf's law."""
    source = random.Random(1)
    stems = ("".join(source.choices("etaoinshrdlucmfw", k=source.randint(3, 9))) for _ in range(50_000))
    vocabulary = [stem + source.choice(["", "", "s", "ing", "ed"]) for stem in stems]
    weights = list(itertools.accumulate(1 / rank for rank in range(1, len(vocabulary) + 1)))
    texts = (" ".join(source.choices(vocabulary, cum_weights=weights, k=100)) for _ in range(count))
    with started(program, "--appendfsync", "everysec") as server:
        server.load(command(b"HSET", b"t:%d" % at, b"body", text.encode()) for at, text in enumerate(texts))
        time.sleep(2)
        before = server.cpu_s()
        server.client.execute_command(*words("FT.CREATE texts SCHEMA body TEXT"))
        wait_for("the index", lambda: not server.client.info("search")["search_indexes_building"])
        return server.cpu_s() - before


def measure_texts(program: pathlib.Path, other: pathlib.Path, count: int) -> None:
    name = f"CPU time to index {count:,} long texts, s, beside {other}"
    print_ratio(name, lambda: indexing_cpu_s(program, count), lambda: indexing_cpu_s(other, count), 3)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", maxsplit=1)[0])
    parser.add_argument("cairn", type=pathlib.Path, help="the program of Cairn's server")
    parser.add_argument("--vectors", type=int, default=100_000, help="how many vectors; 0 skips them (100000)")
    parser.add_argument("--documents", type=int, default=1_000_000, help="how many documents; 0 skips them (1000000)")
    parser.add_argument("--beside", type=pathlib.Path, help="another server, to compare the indexing of texts")
    options = parser.parse_args()
    if options.beside:
        measure_texts(options.cairn, options.beside, 100_000)
    if options.documents:
        measure_documents(options.cairn, options.documents // 10)
        measure_documents(options.cairn, options.documents)
    if options.vectors:
        measure_vectors(options.cairn, options.vectors)
