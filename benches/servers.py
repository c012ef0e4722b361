"""What the benchmarks in Python share: servers on free ports of 127.0.0.1, load from redis-benchmark, and their table."""

import argparse
import contextlib
import csv
import os
import pathlib
import random
import resource
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import redis

TIMEOUT_S = 300.0
PEER_PORT_OFFSET = 10_000
VALUE = b"x" * 64
# Files of a program besides its connections.
FILES = 100
# With these, Valkey syncs each write before it answers, as Cairn does. Cairn takes them, too.
SYNCED = ("--appendonly", "yes", "--appendfsync", "always")

Figures = dict[str, float]


def command(*words: bytes) -> bytes:
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)


def wait_for(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"waited in vain for {what}")
        time.sleep(0.01)


def free_port() -> int:
    """A free port whose port for peers is free, too."""
    for port in random.sample(range(10_000, 20_000), 100):
        with (
            contextlib.suppress(OSError),
            socket.create_server(("127.0.0.1", port)),
            socket.create_server(("127.0.0.1", port + PEER_PORT_OFFSET)),
        ):
            return port
    sys.exit("no port is free")


class Server:
    """A running server of Cairn or Valkey."""

    def __init__(self, process: subprocess.Popen[bytes], port: int, directory: pathlib.Path) -> None:
        self.process, self.port, self.directory = process, port, directory
        self.address = f"127.0.0.1:{port}"
        self.client: Any = redis.Redis(host="127.0.0.1", port=port, protocol=2, socket_timeout=TIMEOUT_S, decode_responses=True)

    def is_ready(self) -> bool:
        if self.process.poll() is not None:
            sys.exit(f"{self.process.args!r} ended")
        with contextlib.suppress(OSError), self.connect() as client:
            client.sendall(command(b"DBSIZE"))
            return client.recv(64).startswith(b":")
        return False

    def connect(self) -> socket.socket:
        return socket.create_connection(("127.0.0.1", self.port), timeout=TIMEOUT_S)

    def load(self, commands: Iterator[bytes]) -> None:
        subprocess.run(["redis-cli", "-p", str(self.port), "--pipe"], input=b"".join(commands), stdout=subprocess.DEVNULL, check=True)

    def calls(self, name: str) -> int:
        """How often the server has run this command."""
        return int(self.client.info("commandstats").get(f"cmdstat_{name}", {"calls": 0})["calls"])

    def resident_bytes(self) -> int:
        return int(self.stat("statm")[1]) * resource.getpagesize()

    def cpu_s(self) -> float:
        user, system = self.stat("stat")[13:15]
        return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")

    def stat(self, name: str) -> list[str]:
        return pathlib.Path(f"/proc/{self.process.pid}/{name}").read_text().split()


@contextlib.contextmanager
def running(*words: object) -> Iterator[subprocess.Popen[bytes]]:
    """A process that is killed at the end."""
    with subprocess.Popen([str(word) for word in words], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.kill()


@contextlib.contextmanager
def started(program: pathlib.Path, *flags: object, dump: pathlib.Path | None = None) -> Iterator[Server]:
    """A new server, perhaps with the data of a dump.rdb."""
    port = free_port()
    with tempfile.TemporaryDirectory() as directory:
        if dump:
            pathlib.Path(directory, "dump.rdb").hardlink_to(dump)
        with running(program.resolve(), "--port", port, "--bind", "127.0.0.1", "--dir", directory, "--save", "", *flags) as process:
            server = Server(process, port, pathlib.Path(directory))
            wait_for(f"{program.name} on port {port}", server.is_ready)
            yield server


def writers(server: Server, *flags: object) -> contextlib.AbstractContextManager[subprocess.Popen[bytes]]:
    """redis-benchmark, which sets 10,000 keys again and again."""
    return running("redis-benchmark", "-p", server.port, "-t", "set", "-d", len(VALUE), "-r", 10_000, "-n", 2 * 10**9, "-q", *flags)


def rate(server: Server, count: int, *words: object) -> float:
    """Thousands of requests a second by redis-benchmark. The words are further flags, or a command."""
    flags = ("-p", server.port, "-n", count, "-d", len(VALUE), "-r", 10_000, "--csv", *words)
    done = subprocess.run(["redis-benchmark", *map(str, flags)], capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    if done.returncode:
        sys.exit(f"redis-benchmark {words}: {done.stderr}")
    names, values = csv.reader(done.stdout.splitlines()[-2:])
    # The name of the test may contain anything, so the columns are counted from the end.
    return float(values[names.index("rps") - len(names)]) / 1000


def cluster_tool(*words: object) -> None:
    done = subprocess.run(["redis-cli", "--cluster", *map(str, words), "--cluster-yes"], capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"redis-cli --cluster {words}: {done.stdout[-500:]}{done.stderr}")


def allow_files(count: int) -> None:
    """Raises the limit of open files, which the servers inherit."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    needed = count + 2 * FILES
    if most != resource.RLIM_INFINITY and most < needed:
        sys.exit(f"{count} connections take {needed} open files, and `ulimit -Hn` allows {most}: raise it")
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))


def p99(values: list[float]) -> float:
    return sorted(values)[len(values) * 99 // 100]


def peer_parser(description: str | None) -> argparse.ArgumentParser:
    """The command line of a benchmark that starts Cairn and Valkey itself."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("cairn", type=pathlib.Path, help="the program of Cairn's server")
    parser.add_argument("valkey", type=pathlib.Path, help="the program of Valkey's server")
    parser.add_argument("--rounds", type=int, default=5, help="how often each server is measured (5)")
    return parser


def ratio(ours: Iterable[float], theirs: Iterable[float]) -> str:
    """The median of the rounds' ratios, and their range."""
    ratios = [first / second for first, second in zip(ours, theirs, strict=True) if second]
    if not ratios:
        return "–"
    spread = f" ({min(ratios):.2f}–{max(ratios):.2f})" if len(ratios) > 1 else ""
    return f"{statistics.median(ratios):.2f}{spread}"


def print_heading(title: str, has_baseline: bool) -> None:
    cells = [title, "Cairn", "Valkey", "Cairn ÷ Valkey (range)", *["Cairn ÷ baseline (range)"] * has_baseline]
    print(f"| {' | '.join(cells)} |\n|{' --- |' * len(cells)}")


def print_figures(name: str, rounds: Iterable[Iterable[float]]) -> None:
    """Prints a table row. Each round has a figure of Cairn, one of its peer, and perhaps one of the baseline."""
    ours, *others = zip(*rounds, strict=True)
    medians = [f"{statistics.median(side):,.2f}" for side in (ours, others[0])]
    print(f"| {' | '.join([name, *medians, *(ratio(ours, other) for other in others)])} |", flush=True)


def print_ratio(name: str, ours: Callable[[], float], theirs: Callable[[], float], rounds: int) -> None:
    """Measures both in turn, and prints a table row with their medians and their ratio."""
    print_figures(name, [(ours(), theirs()) for _ in range(rounds)])


def compare(description: str | None, measure: Callable[[pathlib.Path, int], Figures], count: int, rounds: int) -> None:
    """The main function of a benchmark: measures Cairn and Valkey in turn, and prints the medians."""
    title = (description or "").split("\n", maxsplit=1)[0]
    parser = argparse.ArgumentParser(description=title)
    parser.add_argument("cairn", type=pathlib.Path, help="the program of Cairn's server")
    parser.add_argument("valkey", type=pathlib.Path, help="the program of a real server")
    parser.add_argument("--count", type=int, default=count, help=f"how many keys or clients ({count})")
    parser.add_argument("--rounds", type=int, default=rounds, help=f"how often each server is measured ({rounds})")
    parser.add_argument("--baseline", type=pathlib.Path, help="another build of Cairn, which is measured too")
    options = parser.parse_args()
    programs = [program for program in (options.cairn, options.valkey, options.baseline) if program]
    for program in programs:
        if not program.is_file():
            parser.error(f"{program}: there is no such program")
    results = [[measure(program, options.count) for program in programs] for _ in range(options.rounds)]
    print(f"### {title}\n\nCount: {options.count:,}. Rounds: {options.rounds}.\n")
    print_heading("", bool(options.baseline))
    for name in results[0][0]:
        print_figures(name, [[figures[name] for figures in result] for result in results])
    print()
