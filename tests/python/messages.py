"""redis-py's publish and subscribe. Arguments: port, protocol (2 or 3), "sync" or "asyncio", "single" or "cluster", and
the port of the node on which messages are published."""

import asyncio
import inspect
import sys
import time

import redis
import redis.asyncio

PORT, PROTOCOL, KIND, MODE, OTHER = int(sys.argv[1]), int(sys.argv[2]), sys.argv[3], sys.argv[4], int(sys.argv[5])
LIBRARY = redis if KIND == "sync" else redis.asyncio


def options(port):
    return {"host": "127.0.0.1", "port": port, "protocol": PROTOCOL, "decode_responses": True}


async def now(value):
    """The value, or the result of an awaitable, so that one test serves both kinds of client."""
    return await value if inspect.isawaitable(value) else value


async def following(pubsub, kinds):
    """The next message of one of these kinds."""
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        message = await now(pubsub.get_message(timeout=1))
        if message is not None and message["type"] in kinds:
            return message
    raise AssertionError(f"no {kinds}")


async def channels():
    publisher, listener = LIBRARY.Redis(**options(OTHER)), LIBRARY.Redis(**options(PORT))
    pubsub = listener.pubsub()
    await now(pubsub.subscribe("news", "sport"))
    assert [(await following(pubsub, ["subscribe"]))["data"] for _ in range(2)] == [1, 2]
    await now(pubsub.psubscribe("ne?s"))
    assert (await following(pubsub, ["psubscribe"]))["data"] == 3
    for number in range(100):
        await now(publisher.publish("news", number))
    for kind in ["message", "pmessage"]:
        assert (await following(pubsub, [kind]))["data"] == "0"
    heard = [(await following(pubsub, ["message"]))["data"] for _ in range(99)]
    assert heard == [str(number) for number in range(1, 100)], heard
    if PROTOCOL == 2:
        await now(pubsub.ping())
        assert (await following(pubsub, ["pong"])) is not None
    assert sorted(await now(listener.pubsub_channels())) == ["news", "sport"]
    assert await now(listener.pubsub_numpat()) == 1
    assert [tuple(pair) for pair in await now(listener.pubsub_numsub("news"))] == [("news", 1)]
    await now(pubsub.unsubscribe())
    await now(pubsub.punsubscribe())
    kinds = [(await following(pubsub, ["unsubscribe", "punsubscribe"]))["type"] for _ in range(3)]
    assert kinds == ["unsubscribe", "unsubscribe", "punsubscribe"], kinds
    await now(pubsub.aclose() if KIND == "asyncio" else pubsub.close())
    await now(publisher.aclose() if KIND == "asyncio" else publisher.close())
    await now(listener.aclose() if KIND == "asyncio" else listener.close())


def threads():
    """Handlers in a thread of their own, as applications register them."""
    heard = []
    listener, publisher = redis.Redis(**options(PORT)), redis.Redis(**options(OTHER))
    pubsub = listener.pubsub(ignore_subscribe_messages=True)
    pubsub.subscribe(handled=lambda message: heard.append(message["data"]))
    thread = pubsub.run_in_thread(sleep_time=0.01)
    deadline = time.monotonic() + 60
    while not heard and time.monotonic() < deadline:
        publisher.publish("handled", "message")
        time.sleep(0.01)
    thread.stop()
    thread.join()
    assert heard


def sharded():
    """Sharded channels of a cluster, which only the blocking client has."""
    r = redis.RedisCluster(**options(PORT))
    pubsub = r.pubsub()
    names = [f"channel:{number}" for number in range(10)]
    for name in names:
        pubsub.ssubscribe(name)
    for name in names:
        deadline, message = time.monotonic() + 60, None
        assert r.spublish(name, "message") == 1
        while message is None and time.monotonic() < deadline:
            message = pubsub.get_sharded_message(ignore_subscribe_messages=True, timeout=1)
        assert message["type"] == "smessage" and message["channel"] == name, message
    pubsub.close()
    r.close()


asyncio.run(channels())
if KIND == "sync":
    threads()
    if MODE == "cluster":
        sharded()
