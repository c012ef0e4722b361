"""Servers with production settings that do the same work, alone and in threes, and the loads that they get."""

import contextlib
import os
import pathlib
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from servers import SYNCED, TIMEOUT_S, Server, command, free_port, running, started, wait_for

BENCHMARK = os.environ.get("VALKEY_BENCHMARK", "valkey-benchmark")
KEYS = 100_000


class Load(NamedTuple):
    command: str
    clients: int
    depth: int
    requests: int
    value_bytes: int = 64

    def __str__(self) -> str:
        size = f" of {self.value_bytes >> 10} KiB" if self.value_bytes >> 10 else ""
        return f"`{self.command}`{size}, -c {self.clients} -P {self.depth}"

    def words(self, server: Server, waits: bool = False) -> list[str]:
        """The call of valkey-benchmark. With `waits`, each pipeline ends with WAIT 1."""
        value = ["__data__"] if self.command == "SET" else []
        keys = KEYS * 64 // self.value_bytes
        count = self.requests // self.depth * (self.depth + waits)
        flags = ("-p", server.port, "-c", self.clients, "-n", count, "-r", keys, "-d", self.value_bytes, "--csv")
        pipeline = (self.depth, self.command, "key:__rand_int__", *value, *([";", "WAIT", 1, 0] if waits else []))
        return [BENCHMARK, *map(str, (*flags, "--", *pipeline))]

    def run(self, server: Server, waits: bool = False) -> tuple[float, float]:
        """Thousands of requests a second, and their median latency in ms."""
        done = subprocess.run(self.words(server, waits), capture_output=True, text=True, timeout=TIMEOUT_S, check=True)
        cells = done.stdout.splitlines()[-1].split('","')
        return float(cells[-7]) / 1000 * self.depth / (self.depth + waits), float(cells[-4])


SMALL_VALUES = [
    Load("SET", 1, 1, 3_000),
    Load("SET", 50, 1, 40_000),
    Load("SET", 50, 16, 320_000),
    Load("GET", 50, 1, 80_000),
    Load("GET", 50, 16, 800_000),
]


@contextlib.contextmanager
def in_production(master: Server) -> Iterator[None]:
    """Gives a master a memory limit and a blocked client."""
    master.client.config_set("maxmemory", "4gb")
    with master.connect() as blocked:
        blocked.sendall(command(b"BLPOP", b"idle-queue", b"0"))
        yield


@contextlib.contextmanager
def cairn(
    program: pathlib.Path, count: int, tool: Sequence[object] = (), flags: Sequence[object] = ()
) -> Iterator[list[Server]]:
    """One server or several voters, with the master first. Each runs under `tool`."""
    ports = [free_port() for _ in range(count)]
    members = ["--initial-members", *(f"127.0.0.1:{port}" for port in ports)] if count > 1 else []
    with contextlib.ExitStack() as stack:
        nodes = []
        for port in ports:
            directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
            own = ("--port", port, "--bind", "127.0.0.1", "--dir", directory, "--save", "", *flags, *members)
            nodes.append(Server(stack.enter_context(running(*tool, program.resolve(), *own)), port, directory))
        wait_for("all servers", lambda: all(node.is_ready() for node in nodes))
        wait_for("a master", lambda: any(node.client.role()[0] == "master" for node in nodes))
        nodes.sort(key=lambda node: node.client.role()[0] != "master")
        stack.enter_context(in_production(nodes[0]))
        yield nodes


@contextlib.contextmanager
def valkey(program: pathlib.Path, count: int) -> Iterator[list[Server]]:
    """A master and its replicas, which all sync every write."""
    with contextlib.ExitStack() as stack:
        master = stack.enter_context(started(program, *SYNCED, "--repl-diskless-sync-delay", 0))
        follows = ("--replicaof", "127.0.0.1", master.port)
        replicas = [stack.enter_context(started(program, *SYNCED, *follows)) for _ in range(count - 1)]
        master.client.set("key", "")
        wait_for("the replicas", lambda: master.client.wait(count - 1, 100) == count - 1)
        stack.enter_context(in_production(master))
        yield [master, *replicas]
