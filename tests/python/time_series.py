"""redis-py's interface for time series. Arguments: port, `server`, `cluster` or `proxy`, and the protocol."""

import functools
import sys

import redis

PORT, MODE, PROTOCOL = int(sys.argv[1]), sys.argv[2], int(sys.argv[3])

connect = redis.RedisCluster if MODE == "cluster" else redis.Redis
client = connect(host="127.0.0.1", port=PORT, protocol=PROTOCOL, decode_responses=True)
client.flushall()
series = client.ts()


def pairs(samples):
    return [tuple(sample) for sample in samples]


def by_key(reply):
    """The last element of each entry of a query, whatever the protocol is."""
    entries = reply.items() if isinstance(reply, dict) else (item for entry in reply for item in entry.items())
    return {key: entry[-1] for key, entry in entries}


assert series.create("{t}raw", retention_msecs=86_400_000, labels={"unit": "C"}, duplicate_policy="last")
assert series.create("{t}mean") and series.createrule("{t}raw", "{t}mean", "avg", 10)
assert series.madd([("{t}raw", time, time / 2) for time in range(25)]) == list(range(25))
assert pairs(series.range("{t}mean", "-", "+", latest=True)) == [(0, 2.25), (10, 7.25), (20, 11)]
assert series.add("{t}raw", 3, 100, on_duplicate="sum") == 3
assert pairs(series.revrange("{t}raw", 0, 19, aggregation_type="max", bucket_size_msec=10)) == [(10, 9.5), (0, 101.5)]
assert series.delete("{t}raw", 0, 9) == 10
assert pairs(series.range("{t}mean", "-", "+")) == [(10, 7.25)]
assert series.incrby("visits", 2) > 0 and series.get("visits")[1] == 2
assert series.info("{t}raw")["totalSamples" if PROTOCOL == 3 else "total_samples"] == 15

keys = [f"sensor:{number}" for number in range(12)]
for number, key in enumerate(keys):
    series.add(key, 1000, number, labels={"kind": "sensor", "floor": number % 2})
if MODE == "cluster":
    # redis-py cannot route a command without keys.
    series.execute_command = functools.partial(client.execute_command, target_nodes=client.get_random_node())
assert sorted(series.queryindex(["kind=sensor"])) == sorted(keys)
assert len(series.mget(["kind=sensor", "floor!=1"])) == 6
sums = by_key(series.mrange("-", "+", ["kind=sensor"], groupby="floor", reduce="sum"))
assert {group: pairs(samples) for group, samples in sums.items()} == {"floor=0": [(1000, 30)], "floor=1": [(1000, 36)]}
