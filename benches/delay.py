#!/usr/bin/env python3
"""Writes on three voters with a delay between the nodes, as between zones"""

import argparse
import collections
import contextlib
import multiprocessing
import pathlib
import select
import socket
import statistics
import tempfile
import time
from collections.abc import Iterator

from servers import (
    PEER_PORT_OFFSET,
    Server,
    command,
    free_port,
    rate,
    running,
    wait_for,
)

# The delays in each direction.
DELAYS_MS = (0, 1, 10)
CLIENTS = 200
RELAY_HOST = "127.0.0.2"


def relay(routes: dict[socket.socket, int], delay_s: float) -> None:
    """Connects the clients of each listener to its port, and delays all bytes. Unlike netem, it needs no root."""
    peers: dict[socket.socket, socket.socket] = {}
    queue: collections.deque[tuple[float, socket.socket, bytes]] = collections.deque()
    while True:
        timeout = max(0.0, queue[0][0] - time.monotonic()) if queue else None
        for ready in select.select([*routes, *peers], [], [], timeout)[0]:
            if ready in routes:
                near = ready.accept()[0]
                try:
                    far = socket.create_connection(("127.0.0.1", routes[ready]))
                except OSError:
                    near.close()
                    continue
                for end in (near, far):
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                peers |= {near: far, far: near}
                continue
            data = b""
            with contextlib.suppress(OSError):
                data = ready.recv(1 << 20)
            queue.append((time.monotonic() + delay_s, peers[ready] if data else peers.pop(ready), data))
        while queue and queue[0][0] <= time.monotonic():
            _, to, data = queue.popleft()
            with contextlib.suppress(OSError):
                if data:
                    to.sendall(data)
                else:
                    to.shutdown(socket.SHUT_WR)


@contextlib.contextmanager
def master_of_three(program: pathlib.Path, delay_ms: float) -> Iterator[Server]:
    """Three voters that know each other by the address of the relay."""
    with contextlib.ExitStack() as stack:
        ports = [free_port() for _ in range(3)]
        peer_ports = [port + PEER_PORT_OFFSET for port in ports]
        routes = {stack.enter_context(socket.create_server((RELAY_HOST, port))): port for port in peer_ports}
        relaying = multiprocessing.get_context("fork").Process(target=relay, args=(routes, delay_ms / 1000))
        relaying.start()
        stack.callback(relaying.kill)
        servers = []
        for port in ports:
            directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
            flags = ["--port", port, "--bind", "127.0.0.1", "--dir", directory, "--save", ""]
            members = [f"{RELAY_HOST}:{member}" for member in ports]
            process = stack.enter_context(running(program.resolve(), *flags, "--initial-members", *members))
            servers.append(Server(process, port, directory))

        def masters() -> list[Server]:
            roles = [(server, server.client.role()) for server in servers if server.is_ready()]
            return [server for server, role in roles if role[0] == "master" and len(role[2]) == 2]

        wait_for("a master with two replicas", masters)
        yield masters()[0]


def lone_write_ms(server: Server) -> float:
    """The median latency of the writes of one client."""
    latencies = []
    with server.connect() as client:
        for _ in range(200):
            began = time.monotonic()
            client.sendall(command(b"SET", b"key", b"value"))
            if (reply := client.recv(1024)) != b"+OK\r\n":
                raise RuntimeError(f"SET was answered with {reply!r}")
            latencies.append((time.monotonic() - began) * 1000)
    return statistics.median(latencies)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cairn", type=pathlib.Path, help="the program of Cairn's server")
    parser.add_argument("--rounds", type=int, default=3, help="how often each delay is measured (3)")
    parser.add_argument("--seconds", type=int, default=2, help="the length of each measurement of a rate (2)")
    options = parser.parse_args()
    lone: dict[int, list[float]] = collections.defaultdict(list)
    rates: dict[int, list[float]] = collections.defaultdict(list)
    for _ in range(options.rounds):
        for delay_ms in DELAYS_MS:
            with master_of_three(options.cairn, delay_ms) as master:
                lone[delay_ms].append(lone_write_ms(master))
                requests = int(rate(master, 5_000, "-t", "set", "-c", CLIENTS) * 1000 * options.seconds)
                rates[delay_ms].append(rate(master, requests, "-t", "set", "-c", CLIENTS))
    print(f"### {__doc__}\n\nRounds: {options.rounds}.\n")
    print(f"| delay each way, ms | one client: p50, ms | {CLIENTS} clients: k/s | ÷ without delay (range) |")
    print("| --- | --- | --- | --- |")
    for delay_ms in DELAYS_MS:
        ratios = [delayed / plain for delayed, plain in zip(rates[delay_ms], rates[0], strict=True)]
        ratio = f"{statistics.median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f})" if delay_ms else "–"
        latency_ms, thousands = statistics.median(lone[delay_ms]), statistics.median(rates[delay_ms])
        print(f"| {delay_ms} | {latency_ms:.2f} | {thousands:.1f} | {ratio} |")
    print()


if __name__ == "__main__":
    main()
