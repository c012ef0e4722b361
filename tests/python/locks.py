"""redis-py's Lock and register_script. Arguments: as `work` says.

In a cluster, threads take a lock in turn until SIGTERM. It never has two holders.
"""

import random
import threading
import time

import redis
from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import (
    LockError,
    LockNotOwnedError,
    NoScriptError,
    RedisClusterException,
    RedisError,
    ResponseError,
)
from work import IS_CLUSTER, PORTS, TAG, goes_on, wait_until

# How often the lock is taken before a test goes on, and by how many threads.
ENOUGH, THREADS = 100, 4
# A lock whose release was lost is free again after this time.
LOCK_S = 1.0


def connect():
    if IS_CLUSTER:
        return RedisCluster(startup_nodes=[ClusterNode("127.0.0.1", port) for port in PORTS], decode_responses=True)
    return redis.Redis(host="127.0.0.1", port=PORTS[0], decode_responses=True)


def raises(kind, call, *arguments, **options):
    try:
        call(*arguments, **options)
    except kind as error:
        return error
    raise AssertionError(f"{call} did not raise {kind}")


def locks(r):
    mine, theirs = r.lock("lock", timeout=30), r.lock("lock", timeout=30)
    assert mine.acquire(blocking=False) and not theirs.acquire(blocking=False)
    assert mine.locked() and mine.owned() and not theirs.owned()
    raises(LockError, theirs.release)
    for call, arguments in ((theirs.release, []), (theirs.extend, [10]), (theirs.reacquire, [])):
        theirs.local.token = b"not the token"
        raises(LockNotOwnedError, call, *arguments)
    assert mine.owned() and 25 < r.ttl("lock") <= 30
    assert mine.extend(30) and 55 < r.ttl("lock") <= 60
    assert mine.extend(10, replace_ttl=True) and 5 < r.ttl("lock") <= 10
    assert mine.reacquire() and 25 < r.ttl("lock") <= 30
    mine.release()
    assert not r.exists("lock")
    with r.lock("lock", timeout=30, blocking_timeout=1):
        raises(LockError, r.lock("lock", blocking_timeout=0.01).__enter__)
    short = r.lock("lock", timeout=0.02)
    assert short.acquire()
    wait_until("the end of a lock", lambda: not r.exists("lock"))
    raises(LockNotOwnedError, short.release)
    # The scripts of a lock come back after SCRIPT FLUSH.
    assert mine.acquire()
    r.script_flush()
    mine.release()


def scripts(r):
    multiply = r.register_script("local v = redis.call('get', KEYS[1]) return v * ARGV[1]")
    r.set("number", 6)
    assert multiply(keys=["number"], args=[7]) == 42
    assert r.script_exists(multiply.sha) == [True]
    r.script_flush()
    assert r.script_exists(multiply.sha) == [False]
    raises(NoScriptError, r.evalsha, multiply.sha, 1, "number", 7)
    for is_transaction in (True, False):
        r.script_flush()
        pipe = r.pipeline(transaction=is_transaction)
        pipe.set("number", 5)
        multiply(keys=["number"], args=[5], client=pipe)
        pipe.get("number")
        assert pipe.execute() == [True, 25, "5"]
    r.script_flush()
    assert multiply(keys=["number"], args=[2]) == 10
    error = raises(ResponseError, multiply, keys=["number"], args=["x"])
    assert "user_script:1:" in str(error), error
    binary = redis.Redis(host="127.0.0.1", port=PORTS[0])
    assert binary.eval("return ARGV[1]", 0, bytes(range(256))) == bytes(range(256))
    assert r.eval("return {1, {2, 'three'}, false}", 0) == [1, [2, "three"], None]
    assert r.eval_ro("return redis.call('get', KEYS[1])", 1, "number") == "5"
    raises(ResponseError, r.eval_ro, "return redis.call('del', KEYS[1])", 1, "number")


def functions(r):
    code = "#!lua name=shop\nredis.register_function('sell', function(keys, args) return redis.call('decrby', keys[1], args[1]) end)"
    assert r.function_load(code) == "shop"
    raises(ResponseError, r.function_load, code)
    assert r.function_load(code, replace=True) == "shop"
    r.set("stock", 10)
    assert r.fcall("sell", 1, "stock", 3) == 7
    raises(ResponseError, r.fcall_ro, "sell", 1, "stock", 3)
    dump = redis.Redis(host="127.0.0.1", port=PORTS[0]).function_dump()
    assert r.function_delete("shop")
    raises(ResponseError, r.fcall, "sell", 1, "stock", 3)
    assert r.function_restore(dump) and r.fcall("sell", 1, "stock", 3) == 4
    assert r.function_flush() and r.function_list() == []


class Worker(threading.Thread):
    """Takes the lock again and again."""

    holders, taken, errors, over = [], 0, set(), threading.Event()

    def run(self):
        while not Worker.over.is_set():
            try:
                self.take(connect())
            except (RedisError, RedisClusterException, OSError) as error:
                Worker.errors.add(repr(error))

    def take(self, r):
        while not Worker.over.is_set():
            lock = r.lock(f"{TAG}:lock", timeout=LOCK_S, sleep=0.001, blocking_timeout=1)
            began = time.monotonic()
            if not lock.acquire():
                continue
            Worker.holders.append(self)
            time.sleep(random.random() / 1000)
            holders = len(Worker.holders)
            # If the thread stood still for too long, another one may have the lock by now.
            is_mine = time.monotonic() < began + LOCK_S
            Worker.holders.remove(self)
            assert holders == 1 or not is_mine, "two have the lock"
            Worker.taken += 1
            try:
                lock.release()
            except LockNotOwnedError as error:
                # A release whose reply was lost has been sent again.
                Worker.errors.add(repr(error))


def in_turn():
    failed = []
    threading.excepthook = lambda told: failed.append(told.exc_value)
    workers = [Worker() for _ in range(THREADS)]
    for worker in workers:
        worker.start()
    while goes_on(Worker.taken, ENOUGH) and not failed:
        time.sleep(0.005)
    # Whatever happened, the lock can be taken again.
    taken = Worker.taken
    wait_until("one more lock", lambda: Worker.taken > taken or failed)
    Worker.over.set()
    for worker in workers:
        worker.join()
    print(f"taken {Worker.taken}", *sorted(Worker.errors)[:20], sep="\n")
    assert not failed, failed


if not IS_CLUSTER:
    connect().flushall()
    for part in (locks, scripts, functions):
        part(connect())
in_turn()
