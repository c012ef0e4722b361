"""A Django cache on django-redis: values, counters, locks and patterns. Arguments: as `work` says.

In a cluster, threads add to a counter until SIGTERM, each while it has the cache's lock. No addition is lost.
"""

import threading
import time

import django
from django.conf import settings
from django_redis.exceptions import ConnectionInterrupted
from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import RedisClusterException, RedisError
from work import IS_CLUSTER, PORTS, TAG, goes_on

# How often the counter grows before a test goes on, and by how many threads.
ENOUGH, THREADS = 50, 3
LOCK_S = 1.0


class ClusterFactory:
    """Gives django-redis a client for the whole cluster."""

    def __init__(self, options):
        self.client = RedisCluster(startup_nodes=[ClusterNode("127.0.0.1", port) for port in PORTS])

    def connect(self, url):
        return self.client

    def disconnect(self, connection):
        connection.close()


CACHE = {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"redis://127.0.0.1:{PORTS[0]}/1", "KEY_PREFIX": TAG}
if IS_CLUSTER:
    CACHE["OPTIONS"] = {"CONNECTION_FACTORY": f"{__name__}.ClusterFactory"}
settings.configure(CACHES={"default": CACHE})
django.setup()

# It reads the settings.
from django.core.cache import cache


def every_way():
    cache.clear()
    assert cache.set("user", {"name": "Ann", "tags": ["a", "b"]}, timeout=60) and cache.get("user")["tags"] == ["a", "b"]
    assert cache.get("nobody") is None and cache.get("nobody", "default") == "default"
    assert cache.add("once", 1) and not cache.add("once", 2) and cache.get("once") == 1
    assert 55 < cache.ttl("user") <= 60 and cache.expire("user", 100) and cache.persist("user") and cache.ttl("user") is None
    cache.set_many({"a": 1, "b": 2.5, "c": "three"}, timeout=60)
    assert cache.get_many(["a", "b", "c", "d"]) == {"a": 1, "b": 2.5, "c": "three"}
    assert cache.get_or_set("made", lambda: [1, 2], 60) == [1, 2] and cache.get("made") == [1, 2]
    # A counter is a script: it grows only if it exists.
    cache.set("counter", 10, timeout=60)
    assert cache.incr("counter") == 11 and cache.incr("counter", 5) == 16 and cache.decr("counter", 6) == 10
    assert cache.incr("new", 3, ignore_key_check=True) == 3
    try:
        cache.incr("nothing")
        raise AssertionError("a counter that does not exist")
    except ValueError:
        pass
    cache.set("huge", 2**63 - 1, timeout=60)
    assert cache.incr("huge") == 2**63 and cache.get("huge") == 2**63
    assert cache.incr_version("once") == 2 and cache.get("once") is None and cache.get("once", version=2) == 1
    for number in range(250):
        cache.set(f"page:{number}", number, timeout=60)
    assert cache.delete_pattern("page:1*") == 111 and cache.delete_pattern("page:*", itersize=50) == 139
    assert cache.delete_pattern("page:*") == 0 and sorted(cache.keys("[abc]")) == ["a", "b", "c"]
    with cache.lock("lock", timeout=10):
        assert not cache.lock("lock", timeout=10).acquire(blocking=False)
    assert cache.lock("lock", timeout=10).acquire(blocking=False)
    cache.clear()
    assert cache.get("user") is None


class Adder(threading.Thread):
    """Adds to a counter while it has the lock."""

    over, added, errors = threading.Event(), 0, set()

    def run(self):
        while not Adder.over.is_set():
            try:
                with cache.lock("adding", timeout=LOCK_S, sleep=0.001, blocking_timeout=1):
                    cache.incr("sum", ignore_key_check=True)
                    Adder.added += 1
            except (RedisError, RedisClusterException, ConnectionInterrupted, OSError) as error:
                Adder.errors.add(repr(error))
                time.sleep(0.01)


def in_turn():
    adders = [Adder() for _ in range(THREADS)]
    for adder in adders:
        adder.start()
    while goes_on(Adder.added, ENOUGH):
        time.sleep(0.005)
    Adder.over.set()
    for adder in adders:
        adder.join()
    found = cache.get("sum")
    print(f"added {Adder.added} found {found}", *sorted(Adder.errors)[:20], sep="\n")
    # An addition whose reply was lost may have been sent again.
    assert found == Adder.added or IS_CLUSTER and found > Adder.added


if not IS_CLUSTER:
    every_way()
in_turn()
