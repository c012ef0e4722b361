"""redis-py's client for a single server, on a cluster. Arguments: port, protocol (2 or 3)."""

import sys
import threading

import redis
from redis.exceptions import ResponseError, WatchError

PORT, PROTOCOL = int(sys.argv[1]), int(sys.argv[2])
KEYS = [f"key:{number}" for number in range(60)]


def connect():
    return redis.Redis(host="127.0.0.1", port=PORT, protocol=PROTOCOL, decode_responses=True)


def refused(part, call, *arguments, **options):
    try:
        call(*arguments, **options)
    except ResponseError as error:
        assert part in str(error), error
    else:
        raise AssertionError(f"{call} was not refused")


def introduction(r):
    assert r.ping()
    info = r.info()
    assert info["redis_mode"] == "standalone" and info["cluster_enabled"] == 0 and info["role"] == "master", info
    assert r.role()[0] in ("master", b"master")
    refused("cluster support disabled", r.execute_command, "CLUSTER INFO")
    assert r.client_setname("plain") and r.client_getname() == "plain"
    assert len([client for client in r.client_list() if client["name"] == "plain"]) == 1


def all_types(r):
    assert r.set("string", "1") and r.incr("string") == 2 and r.append("string", "0") == 2 and r.get("string") == "20"
    assert r.hset("hash", mapping={"a": 1, "b": 2}) == 2 and r.hgetall("hash") == {"a": "1", "b": "2"}
    assert r.rpush("list", "a", "b", "c") == 3 and r.lrange("list", 0, -1) == ["a", "b", "c"]
    assert r.sadd("set", "a", "b") == 2 and r.smembers("set") == {"a", "b"}
    assert r.zadd("scores", {"a": 1, "b": 2.5}) == 2 and r.zscore("scores", "b") == 2.5
    assert r.xadd("stream", {"f": "v"}, id="1-1") == "1-1" and r.xlen("stream") == 1
    assert r.pfadd("seen", "a", "b") == 1 and r.pfcount("seen") == 2
    assert r.setbit("bits", 7, 1) == 0 and r.bitcount("bits") == 1
    assert r.geoadd("places", (13.361389, 38.115556, "Palermo")) == 1
    assert r.expire("string", 100) and 0 < r.ttl("string") <= 100
    refused("WRONGTYPE", r.lpush, "string", "x")


def many_keys(r):
    assert r.mset({key: number for number, key in enumerate(KEYS)})
    assert r.mget(KEYS + ["missing"] + KEYS[:1]) == [str(number) for number in range(len(KEYS))] + [None, "0"]
    assert r.exists(*KEYS, KEYS[0], "missing") == len(KEYS) + 1 and r.touch(*KEYS) == len(KEYS)
    assert sorted(r.scan_iter("key:*", count=7)) == sorted(KEYS) == sorted(r.keys("key:*"))
    assert r.dbsize() >= len(KEYS) and r.randomkey()
    assert r.delete(*KEYS[:30]) == 30 and r.unlink(*KEYS) == 30
    assert not r.keys("key:*")
    assert all(r.sadd(key, key) for key in KEYS) and r.sunion(KEYS) == set(KEYS)
    assert r.delete(*KEYS) == len(KEYS)


def pipelines(r):
    with r.pipeline(transaction=False) as pipe:
        for key in KEYS * 10:
            pipe.incr(key)
        for key in KEYS:
            pipe.get(key)
        pipe.ping()
        replies = pipe.execute()
    expected = [round + 1 for round in range(10) for _ in KEYS] + ["10"] * len(KEYS) + [True]
    assert replies == expected, replies
    with r.pipeline() as pipe:
        pipe.set("{t}a", 1).incr("{t}a").ping().get("{t}a").lpush("{t}a", "x").lpush("{t}b", "x")
        replies = pipe.execute(raise_on_error=False)
    assert replies[:4] == [True, 2, True, "2"] and replies[5] == 1, replies
    assert "WRONGTYPE" in str(replies[4])
    with r.pipeline() as pipe:
        for key in KEYS:
            pipe.get(key)
        assert pipe.execute() == ["10"] * len(KEYS)


def transactions(r):
    other = connect()
    with r.pipeline() as pipe:
        for is_disturbed in [True, False]:
            pipe.watch("{t}balance")
            value = int(pipe.get("{t}balance") or 0)
            if is_disturbed:
                other.set("{t}balance", 5)
            pipe.multi()
            pipe.set("{t}balance", value + 1)
            try:
                assert pipe.execute() == [True] and not is_disturbed
            except WatchError:
                assert is_disturbed
    assert r.get("{t}balance") == "6"


def scripts(r):
    add = r.register_script("return redis.call('INCRBY', KEYS[1], ARGV[1])")
    for key in KEYS[:10]:
        r.delete(key)
        assert add(keys=[key], args=[7]) == 7 and add(keys=[key], args=[7]) == 14
    assert r.eval("return {KEYS[1], ARGV[1]}", 1, "a", "b") == ["a", "b"] and r.eval("return 1", 0) == 1
    assert r.script_exists(add.sha) == [True]


def waiting(r):
    assert r.blpop(["queue"], timeout=0.01) is None
    for key in KEYS[:6]:
        taken = []
        waiter = threading.Thread(target=lambda key=key, taken=taken: taken.append(connect().blpop([f"queue:{key}"], timeout=60)))
        waiter.start()
        while r.info("clients")["blocked_clients"] == 0:
            pass
        r.rpush(f"queue:{key}", "job")
        waiter.join()
        assert [list(pair) for pair in taken] == [[f"queue:{key}", "job"]], taken
    waiter = connect()
    own, said = waiter.client_id(), []
    thread = threading.Thread(target=lambda: said.append(waiter.blpop(["never"], timeout=0)))
    thread.start()
    while not r.client_unblock(own):
        pass
    thread.join()
    assert said == [None], said


def messages(r):
    with r.pubsub() as listener:
        listener.subscribe("news")
        listener.psubscribe("n*")
        assert [listener.get_message(timeout=60)["type"] for _ in range(2)] == ["subscribe", "psubscribe"]
        connect().publish("news", "hello")
        assert {listener.get_message(timeout=60)["data"] for _ in range(2)} == {"hello"}


client = connect()
client.flushall()
for part in [introduction, all_types, many_keys, pipelines, transactions, scripts, waiting, messages]:
    part(client)
assert client.flushall() and client.dbsize() == 0
