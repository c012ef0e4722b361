"""Sends the commands of a release's replies.txt, and compares the replies. Arguments: the release's folder, a port."""

import json
import pathlib
import sys
import time
from typing import Any

import redis

TIMEOUT_S = 60


def call(client: redis.Redis, command: str) -> Any:
    return client.execute_command(*command.split())  # type: ignore[no-untyped-call]


def is_indexing(client: redis.Redis, index: str) -> bool:
    fields = call(client, f"FT.INFO {index}")
    return int(fields[fields.index("indexing") + 1]) != 0


def await_indexes(client: redis.Redis) -> None:
    """A server builds its search indexes in the background after it starts."""
    deadline = time.monotonic() + TIMEOUT_S
    while any(is_indexing(client, index) for index in call(client, "FT._LIST")):
        assert time.monotonic() < deadline, "the search indexes are still being built"
        time.sleep(0.05)


def main(release: pathlib.Path, port: int) -> None:
    client = redis.Redis(host="127.0.0.1", port=port, decode_responses=True, protocol=2, socket_timeout=TIMEOUT_S)
    # The file has the replies as the server sends them, so redis-py must not convert them.
    client.response_callbacks.clear()
    await_indexes(client)
    for line in (release / "replies.txt").read_text().splitlines():
        command, wanted = line.split(" -> ")
        found = call(client, command)
        assert found == json.loads(wanted), f"{command}: expected {wanted}, got {json.dumps(found)}"


main(pathlib.Path(sys.argv[1]), int(sys.argv[2]))
