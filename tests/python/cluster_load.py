"""Writes unique values through redis-py's RedisCluster until standard input ends; then counts the lost ones and those that exist
twice. Arguments: "bare", without retries, or "defaults", with redis-py's own; then the cluster's nodes, each as host:port, or as a port
of this machine.

Every writer pushes its own numbers to lists of its own, which lie in different slots of the cluster, and reads one of them
now and then, alone and in a transaction. A reply that is not an error acknowledges the write. A failed write may exist or not. Without
retries it exists at most once; with them, a command that was sent again after the connection broke may have run twice.
"""

import os
import sys
import threading
import time
from collections import Counter

from redis.backoff import NoBackoff
from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import RedisError
from redis.retry import Retry

RETRIES, NODES = sys.argv[1], [("127.0.0.1:" + word).rsplit(":", 2)[-2:] for word in sys.argv[2:]]
WRITERS = 4
TAGS = [f"tag{number}" for number in range(12)]
OPTIONS = {"startup_nodes": [ClusterNode(host, int(port)) for host, port in NODES], "decode_responses": True}
BARE = {"retry": Retry(NoBackoff(), 0), "socket_timeout": 1}
# How long a writer waits after it was refused.
AGAIN_AFTER = 0.01
# How many writes a writer sends between two reads.
READ_EVERY = 5

over = threading.Event()


class Writer(threading.Thread):
    def __init__(self, number):
        super().__init__(daemon=True)
        self.number, self.acknowledged, self.stale, self.failed, self.worst = number, {}, [], [], 0.0

    def run(self):
        client, next_value = None, 0
        while not over.is_set():
            next_value += 1
            key = f"load:{{{TAGS[next_value % len(TAGS)]}}}:{os.getpid()}:{self.number}"
            began = time.monotonic()
            try:
                client = client or RedisCluster(**OPTIONS, **(BARE if RETRIES == "bare" else {}))
                client.rpush(key, next_value)
                self.acknowledged.setdefault(key, []).append(next_value)
                if next_value % READ_EVERY == 0:
                    self.read(client, key, next_value)
            except Exception as error:  # noqa: BLE001 - each failure is part of the result
                self.failed.append(f"{type(error).__name__}: {error}")
                time.sleep(AGAIN_AFTER)
            self.worst = max(self.worst, time.monotonic() - began)

    def read(self, client, key, value):
        """An acknowledged value must be found on whichever node replies: alone, and in a transaction."""
        if client.lpos(key, value) is None:
            self.stale.append((key, value))
        if client.pipeline(transaction=True).llen(key).lpos(key, value).execute()[1] is None:
            self.stale.append((key, value))


def read_back(key):
    """The final list, read with redis-py's own retries."""
    for attempt in range(30):
        try:
            with RedisCluster(**OPTIONS) as client:
                return [int(value) for value in client.lrange(key, 0, -1)]
        except (RedisError, OSError):
            if attempt == 29:
                raise
            time.sleep(0.1)


writers = [Writer(number) for number in range(WRITERS)]
for writer in writers:
    writer.start()
deadline = time.monotonic() + 60
while not all(writer.acknowledged for writer in writers):
    assert time.monotonic() < deadline, [text for writer in writers for text in writer.failed][:20]
    time.sleep(AGAIN_AFTER)
print("writing", flush=True)
sys.stdin.read()
over.set()
for writer in writers:
    writer.join()

lost, twice, acknowledged = [], [], 0
for writer in writers:
    for key, values in writer.acknowledged.items():
        found = read_back(key)
        acknowledged += len(values)
        lost += [(key, value) for value in set(values) - set(found)]
        twice += [(key, value) for value, count in Counter(found).items() if count > 1]
failed = [text for writer in writers for text in writer.failed]
stale = [read for writer in writers for read in writer.stale]
worst = max(writer.worst for writer in writers)
print(f"acknowledged {acknowledged} failed {len(failed)} lost {len(lost)} stale {len(stale)} twice {len(twice)} worst {worst:.3f} s")
print("\n".join(failed[:20]))
assert not lost, sorted(lost)[:20]
assert not stale, sorted(stale)[:20]
assert not twice or RETRIES == "defaults", sorted(twice)[:20]
assert all(writer.acknowledged for writer in writers)
