"""redis-py with arrays and vector sets. Arguments: port, `server`, `cluster` or `proxy`, and the protocol."""

import struct
import sys

import redis
from redis.commands.vectorset.commands import QuantizationOptions

PORT, MODE, PROTOCOL = int(sys.argv[1]), sys.argv[2], int(sys.argv[3])

connect = redis.RedisCluster if MODE == "cluster" else redis.Redis
client = connect(host="127.0.0.1", port=PORT, protocol=PROTOCOL, decode_responses=True)
client.flushall()

assert client.arset("seats", 10, "anna", "ben") == 2 and client.armset("seats", {11: "bo", 2**63: "far"}) == 1
assert client.argetrange("seats", 9, 11) == [None, "anna", "bo"]
assert int(client.arlen("seats")) == 2**63 + 1 and client.arcount("seats") == 3
assert client.arring("log", 3, "1", "2", "3", "4") == 0 and client.arlastitems("log", 2) == ["3", "4"]
assert client.arinfo("log")["count"] == 3 and client.ardel("log", 0, 7) == 1

vectors = client.vset()
for year in range(1900, 2100):
    assert vectors.vadd("films", [1.0, (year - 2000) / 50, 0.5], f"film:{year}", attributes={"year": year}) == 1
assert vectors.vcard("films") == 200 and vectors.vdim("films") == 3
assert vectors.vsim("films", [1.0, 0.0, 0.5], count=3, filter=".year == 1950") == ["film:1950"]
assert vectors.vgetattr("films", "film:2001") == {"year": 2001}
assert vectors.vrem("films", "film:2001") == 1 and vectors.vrange("films", "[film:2000", "+", 2) == [
    "film:2000",
    "film:2002",
]
assert vectors.vadd("exact", struct.pack("<2f", 3, 4), "a", quantization=QuantizationOptions.NOQUANT) == 1
assert vectors.vemb("exact", "a") == [3, 4] and vectors.vsim("exact", [-3.0, -4.0], with_scores=True) == {"a": 0}
assert vectors.vinfo("exact")["quant-type"] == "f32" and vectors.vrandmember("exact") == "a"
