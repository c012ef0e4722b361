"""redis-py's interface for JSON. Arguments: port, `server`, `cluster` or `proxy`, and the protocol."""

import sys

import redis

PORT, MODE, PROTOCOL = int(sys.argv[1]), sys.argv[2], int(sys.argv[3])

connect = redis.RedisCluster if MODE == "cluster" else redis.Redis
client = connect(host="127.0.0.1", port=PORT, protocol=PROTOCOL, decode_responses=True)
client.flushall()
documents = client.json()

if MODE != "cluster":
    assert "ReJSON" in [module["name"] for module in client.module_list()]
    assert "ReJSON" in [module["name"] for module in client.info("modules")["modules"]]

shop = {"name": "Zoë's", "open": True, "bikes": [{"model": "A", "price": 900.5}, {"model": "B", "price": 2100}]}
assert documents.set("shop", "$", shop)
assert documents.set("shop", "$", {}, nx=True) is None
assert documents.get("shop") == shop
assert documents.get("shop", "$.bikes[?(@.price < 1000)].model") == ["A"]
assert documents.get("shop", "$.open", "$..model") == {"$.open": [True], "$..model": ["A", "B"]}
assert documents.numincrby("shop", "$..price", 10) == [910.5, 2110]
assert documents.toggle("shop", "$.open") == [0]
assert documents.strappend("shop", " shop", "$.name") == [11]
assert documents.arrappend("shop", "$.bikes", {"model": "C"}) == [3]
assert documents.arrinsert("shop", "$.bikes", 0, None) == [4]
assert documents.arrindex("shop", "$.bikes", {"model": "C"}) == [3]
assert documents.arrtrim("shop", "$.bikes", 1, -1) == [3]
assert documents.merge("shop", "$", {"open": None, "city": "Oslo"})
assert documents.objlen("shop", "$") == [3]
assert documents.delete("shop", "$..price") == 2
assert documents.clear("shop", "$.bikes") == 1
assert documents.get("shop") == {"name": "Zoë's shop", "bikes": [], "city": "Oslo"}
assert documents.debug("MEMORY", "shop") > 0

# Only the proxy takes keys of several shards.
keys = [f"{{one}}{number}" if MODE == "cluster" else str(number) for number in range(8)]
assert documents.mset([(key, "$", {"key": key}) for key in keys])
assert documents.mget(keys, ".key") == keys
try:
    documents.mset([(key, "$.key", 0) for key in keys] + [(keys[0] + "missing", "$.key", 0)])
except redis.ResponseError as error:
    assert "created at the root" in str(error)
assert documents.mget(keys, ".key") == keys

pipeline = documents.pipeline()
pipeline.set("{one}list", "$", [1])
pipeline.arrappend("{one}list", "$", 2)
pipeline.get("{one}list")
assert pipeline.execute() == [True, [2], [1, 2]]
