"""redis-py's interfaces for filters and sketches. Arguments: port, `server`, `cluster` or `proxy`, and the protocol."""

import sys

import redis

PORT, MODE, PROTOCOL = int(sys.argv[1]), sys.argv[2], int(sys.argv[3])

connect = redis.RedisCluster if MODE == "cluster" else redis.Redis
client = connect(host="127.0.0.1", port=PORT, protocol=PROTOCOL)
client.flushall()
items = [f"item:{number}" for number in range(500)]
# Only the proxy takes keys of several shards.
first, second, merged = (f"{{one}}{name}" if MODE == "cluster" else name for name in "abc")

for name, filters in [("bloom", client.bf()), ("cuckoo", client.cf())]:
    assert all(filters.insert(name, items[:3], capacity=100))
    filters.insert(name, items[3:])
    assert filters.exists(name, items[0]) and not filters.exists(name, "missing")
    cursor, chunk = filters.scandump(name, 0)
    while cursor:
        filters.loadchunk(f"{name} copy", cursor, chunk)
        cursor, chunk = filters.scandump(name, cursor)
    assert all(filters.mexists(f"{name} copy", *items))
assert 490 <= client.bf().card("bloom") <= 500
assert client.cf().delete("cuckoo", items[0]) and client.cf().count("cuckoo", "missing") == 0

counts = client.cms()
assert all(counts.initbydim(key, 1000, 5) for key in (first, second, merged))
assert counts.incrby(first, ["x", "y"], [1, 2]) == [1, 2] and counts.incrby(second, ["x"], [10]) == [10]
assert counts.merge(merged, 2, [first, second], ["3", "1"])
assert counts.query(merged, "x", "y") == [13, 6]
client.delete(first, second, merged)

top = client.topk()
assert top.reserve("top", 2, 100, 4, 0.9)
assert top.incrby("top", ["a", "b", "c"], [5, 3, 4]) in ([None, None, "b"], [None, None, b"b"])
assert top.query("top", "a", "b") == [1, 0]

digests = client.tdigest()
assert digests.create(first) and digests.create(second, compression=200)
assert digests.add(first, [1, 2, 3]) and digests.add(second, [10, 20])
assert digests.merge(merged, 2, first, second)
assert digests.quantile(merged, 0, 0.5, 1) == [1, 3, 20] and digests.rank(merged, 10) == [3]
assert digests.trimmed_mean(merged, 0.2, 0.8) == 5
