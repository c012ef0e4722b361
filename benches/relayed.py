"""Three voters whose traffic passes a relay, which delays and counts it. Unlike netem, the relay needs no root."""

import contextlib
import ctypes
import heapq
import itertools
import multiprocessing
import pathlib
import select
import socket
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence

from servers import PEER_PORT_OFFSET, Server, command, free_port, running, wait_for

RELAY_HOST = "127.0.0.2"
# Each voter connects from its own address, so that the relay knows both ends.
SOURCES = ("127.0.0.10", "127.0.0.11", "127.0.0.12")

# The delay in ms from one voter to another, by their numbers.
Delay = Callable[[int, int], float]


class Voters:
    def __init__(self, servers: list[Server], relayed_bytes: ctypes.c_uint64) -> None:
        self.servers, self.relayed_bytes = servers, relayed_bytes

    def master(self) -> Server:
        """Waits for a master with two replicas."""
        found: list[Server] = []

        def find() -> bool:
            roles = [(server, server.client.role()) for server in self.servers if server.is_ready()]
            found.extend(server for server, role in roles if role[0] == "master" and len(role[2]) == 2)
            return bool(found)

        wait_for("a master with two replicas", find)
        return found[0]


def relay(listeners: list[socket.socket], delay_ms: Delay, relayed_bytes: ctypes.c_uint64) -> None:
    """Connects the clients of each listener to the same port of 127.0.0.1."""
    peers: dict[socket.socket, tuple[socket.socket, float]] = {}
    queue: list[tuple[float, int, socket.socket, bytes]] = []
    order = itertools.count()
    while True:
        timeout = max(0.0, queue[0][0] - time.monotonic()) if queue else None
        for ready in select.select([*listeners, *peers], [], [], timeout)[0]:
            if ready in listeners:
                near, (source, _) = ready.accept()
                try:
                    far = socket.create_connection(("127.0.0.1", ready.getsockname()[1]))
                except OSError:
                    near.close()
                    continue
                for end in (near, far):
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                delay_s = delay_ms(SOURCES.index(source), listeners.index(ready)) / 1000 if source in SOURCES else 0
                peers |= {near: (far, delay_s), far: (near, delay_s)}
                continue
            data = b""
            with contextlib.suppress(OSError):
                data = ready.recv(1 << 20)
            relayed_bytes.value += len(data)
            to, delay_s = peers[ready] if data else peers.pop(ready)
            heapq.heappush(queue, (time.monotonic() + delay_s, next(order), to, data))
        while queue and queue[0][0] <= time.monotonic():
            _, _, to, data = heapq.heappop(queue)
            with contextlib.suppress(OSError):
                if data:
                    to.sendall(data)
                else:
                    to.shutdown(socket.SHUT_WR)


@contextlib.contextmanager
def three_voters(
    program: pathlib.Path, delay_ms: Delay | None, flags_of: Callable[[int], Sequence[object]] = lambda _: ()
) -> Iterator[Voters]:
    """Voters in the zones z0, z1 and z2. Without a delay there is no relay."""
    with contextlib.ExitStack() as stack:
        ports = [free_port() for _ in SOURCES]
        relayed_bytes = multiprocessing.RawValue(ctypes.c_uint64)
        if delay_ms:
            listeners = [
                stack.enter_context(socket.create_server((RELAY_HOST, port + PEER_PORT_OFFSET))) for port in ports
            ]
            relaying = multiprocessing.get_context("fork").Process(
                target=relay, args=(listeners, delay_ms, relayed_bytes)
            )
            relaying.start()
            stack.callback(relaying.kill)
        members = [f"{RELAY_HOST if delay_ms else '127.0.0.1'}:{port}" for port in ports]
        servers = []
        for number, port in enumerate(ports):
            directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
            flags = ["--port", port, "--bind", "127.0.0.1", "--dir", directory, "--save", "", *flags_of(number)]
            flags += ["--bind-source-addr", SOURCES[number], "--availability-zone", f"z{number}"]
            process = stack.enter_context(running(program.resolve(), *flags, "--initial-members", *members))
            servers.append(Server(process, port, directory))
        yield Voters(servers, relayed_bytes)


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
