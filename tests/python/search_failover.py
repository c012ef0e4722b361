"""The libraries of `search_libraries` across the death of a master. Arguments: the ports of all nodes, as `work` says.

They write, and wait for SIGTERM. By then the first node, the master of the slot of `work.TAG`, is replaced and shown as
failed. The same objects must find everything, and the interrupted runs of LangGraph must resume. The libraries without
a cluster client use the proxy port of the last node.
"""

import redis
from search_libraries import HOST, LangChain, LangGraph, RedisOm, RedisVl, connect
from work import PORTS, TAG, goes_on, over

port = PORTS[-1]
proxy_port = int(redis.Redis(HOST, port).config_get("proxy-port")["proxy-port"])
libraries = [RedisVl(port, "cluster"), LangGraph(port, "cluster")]
libraries += [LangChain(proxy_port, "proxy"), RedisOm(proxy_port, "proxy")]

goes_on(done=1, enough=1)
over.wait()

assert connect(port, "cluster").get_node_from_key(TAG).port != PORTS[0], "the master was not replaced"
# redisvl names the node for each of its commands, so redis-py would not try another one if that is the dead one.
for library in libraries[:2]:
    library.client.nodes_manager.initialize()
for library in libraries:
    library.check()
    library.change()
