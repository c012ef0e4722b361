"""redis-py's client-side cache, while another client writes. Arguments: port; for a cluster also the process id of a master,
which is killed, and one of its keys."""

import os
import signal
import sys
import time

import redis
from redis.cache import CacheConfig

PORT = int(sys.argv[1])
KEY = sys.argv[3] if len(sys.argv) > 3 else "key"


def until(wanted, read):
    """Reads until the value is there."""
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        try:
            if read() == wanted:
                return
        except (redis.ConnectionError, redis.TimeoutError, redis.ResponseError, redis.RedisClusterException):
            pass
        time.sleep(0.01)
    raise AssertionError(f"no {wanted}")


def single():
    writer = redis.Redis(port=PORT, decode_responses=True)
    reader = redis.Redis(port=PORT, protocol=3, decode_responses=True, cache_config=CacheConfig())
    for number in range(100):
        writer.set(KEY, number)
        # The second value comes from the cache.
        assert [reader.get(KEY), reader.get(KEY)] == [str(number)] * 2
    assert writer.info("commandstats")["cmdstat_get"]["calls"] == 100 and reader.get_cache().size == 1
    writer.hset("hash", mapping={"a": 1})
    assert reader.hgetall("hash") == {"a": "1"}
    writer.flushall()
    assert reader.hgetall("hash") == {} and reader.get(KEY) is None
    writer.set(KEY, "short", px=50)
    until(None, lambda: reader.get(KEY))


def cluster(master):
    node = redis.cluster.ClusterNode("127.0.0.1", PORT)
    options = {"startup_nodes": [node], "decode_responses": True, "socket_timeout": 5}
    writer = redis.RedisCluster(**options)
    reader = redis.RedisCluster(**options, protocol=3, cache_config=CacheConfig())
    writer.set(KEY, "old")
    assert [reader.get(KEY) for _ in range(3)] == ["old"] * 3
    os.kill(master, signal.SIGKILL)
    until(True, lambda: writer.set(KEY, "new"))
    # From here on the old value would be stale.
    until("new", lambda: check(reader.get(KEY)))
    writer.set(KEY, "newer")
    assert reader.get(KEY) == "newer"


def check(value):
    assert value == "new", f"{value} is stale"
    return value


if len(sys.argv) > 2:
    cluster(int(sys.argv[2]))
else:
    single()
