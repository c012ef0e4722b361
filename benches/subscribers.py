#!/usr/bin/env python3
"""Subscribers of one channel: their memory, and how many messages reach them"""

import os
import pathlib
import select
import socket
import sys
import time

from servers import (
    FILES,
    TIMEOUT_S,
    Figures,
    Server,
    allow_files,
    command,
    compare,
    started,
)

CHANNEL = b"news"
PAYLOAD = b"x" * 100
SECONDS = 2.0

PUBLISH = command(b"PUBLISH", CHANNEL, PAYLOAD)
MESSAGE = command(b"message", CHANNEL, PAYLOAD)
SUBSCRIBED = b"*3\r\n$9\r\nsubscribe\r\n$%d\r\n%s\r\n:1\r\n" % (len(CHANNEL), CHANNEL)


class Subscribers:
    """Connections that count what reaches them."""

    def __init__(self, server: Server, count: int) -> None:
        self.poll = select.epoll()
        self.sockets: dict[int, socket.socket] = {}
        for _ in range(count):
            client = server.connect()
            client.sendall(command(b"SUBSCRIBE", CHANNEL))
            client.setblocking(False)
            self.sockets[client.fileno()] = client
            self.poll.register(client, select.EPOLLIN)
        self.receive(count * len(SUBSCRIBED))

    def receive(self, size: int) -> None:
        """Waits for this many bytes, of all connections together."""
        deadline = time.monotonic() + TIMEOUT_S
        while size > 0:
            for number, _ in self.poll.poll(1.0, len(self.sockets)):
                received = len(os.read(number, 1 << 16))
                if not received:
                    sys.exit("subscribers: the server has closed a connection")
                size -= received
            if time.monotonic() > deadline:
                sys.exit(f"subscribers: waited in vain for {size} bytes")

    def close(self) -> None:
        for client in self.sockets.values():
            client.close()
        self.poll.close()


def publish(server: Server, subscribers: Subscribers, at_once: int, seconds: float) -> tuple[float, float]:
    """Publishes so many messages at once, and the next ones when all subscribers have these. Returns deliveries per second, and the
    server's CPU time for one in µs."""
    count = len(subscribers.sockets)
    with server.connect() as publisher:
        began, cpu, deliveries = time.monotonic(), server.cpu_s(), 0
        while time.monotonic() - began < seconds:
            publisher.sendall(PUBLISH * at_once)
            subscribers.receive(count * at_once * len(MESSAGE))
            deliveries += count * at_once
            replies = 0
            while replies < at_once:
                replies += publisher.recv(1 << 16).count(b"\n")
        return deliveries / (time.monotonic() - began), (server.cpu_s() - cpu) * 1e6 / deliveries


def measure(program: pathlib.Path, count: int) -> Figures:
    allow_files(count)
    with started(program, "--maxclients", count + FILES) as server:
        empty = server.resident_bytes()
        subscribers = Subscribers(server, count)
        figures: Figures = {"memory for a subscriber, KiB": (server.resident_bytes() - empty) / count / 1024}
        for at_once in (1, 16):
            rate, cpu_us = publish(server, subscribers, at_once, SECONDS)
            figures[f"deliveries, {at_once} at once, k/s"] = rate / 1000
            figures[f"CPU for a delivery, {at_once} at once, µs"] = cpu_us
        figures["memory of the server afterwards, MiB"] = server.resident_bytes() / 1024**2
        subscribers.close()
        return figures


if __name__ == "__main__":
    compare(__doc__, measure, count=10_000, rounds=3)
