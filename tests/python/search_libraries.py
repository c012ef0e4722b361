"""Libraries that are built on search, unchanged: redisvl, LangGraph, langchain-redis and redis-om.

Arguments: a port and its mode, `server`, `cluster` or `proxy`. More such pairs may follow, as the imports are slow.

Each library has a class: its constructor writes, `check` only reads, and `change` updates and deletes.
"""

import operator
import sys
from typing import Annotated, TypedDict

import numpy
import redis
from langchain_core.embeddings import Embeddings
from langchain_redis import RedisChatMessageHistory, RedisConfig, RedisVectorStore
from langgraph.checkpoint.redis import RedisSaver
from langgraph.graph import START, StateGraph
from langgraph.store.redis import RedisStore
from langgraph.types import Command, interrupt
from redis_om import EmbeddedJsonModel, Field, HashModel, JsonModel, Migrator
from redis_om.model.model import model_registry
from redisvl.extensions.cache.llm import SemanticCache
from redisvl.index import SearchIndex
from redisvl.query import (
    AggregateHybridQuery,
    CountQuery,
    FilterQuery,
    HybridQuery,
    TextQuery,
    VectorQuery,
    VectorRangeQuery,
)
from redisvl.query.filter import Geo, GeoRadius, Num, Tag, Text
from redisvl.utils.vectorize import CustomVectorizer

HOST = "127.0.0.1"
WORDS = ["apple", "boat", "cat", "drum", "elm", "fog"]
# Enough documents for every shard to have some.
NUMBERS = range(24)


def connect(port, mode, **options):
    return (redis.RedisCluster if mode == "cluster" else redis.Redis)(host=HOST, port=port, **options)


def same(found, expected):
    assert found == expected, f"found {found!r}, expected {expected!r}"


def embed(text):
    """A vector that counts the known words of a text. The last component keeps it from being zero."""
    return [float(text.split().count(word)) for word in WORDS] + [0.01]


class WordCounts(Embeddings):
    def embed_query(self, text):
        return embed(text)

    def embed_documents(self, texts):
        return [embed(text) for text in texts]


class RedisVl:
    """An index of hashes, one of JSON documents, and a semantic cache."""

    def __init__(self, port, mode):
        # As in the connections that redisvl makes itself.
        self.mode, self.client = mode, connect(port, mode, protocol=2)
        self.indexes = [self.create("hash", "flat"), self.create("json", "hnsw")]
        self.cache = SemanticCache("answers", vectorizer=CustomVectorizer(embed), redis_client=self.client)
        for word in WORDS[:-1]:
            self.cache.store(f"what is a {word}", word.upper(), metadata={"length": len(word)})

    def create(self, storage, algorithm):
        vector = {"dims": 2, "algorithm": algorithm, "distance_metric": "l2", "datatype": "float32"}
        fields = [
            {"name": "number", "type": "numeric", "attrs": {"sortable": True}},
            {"name": "kind", "type": "tag"},
            {"name": "title", "type": "text"},
            {"name": "place", "type": "geo"},
            {"name": "point", "type": "vector", "attrs": vector},
        ]
        schema = {"index": {"name": storage, "prefix": f"in-{storage}", "storage_type": storage}, "fields": fields}
        index = SearchIndex.from_dict(schema, redis_client=self.client)
        assert not index.exists()
        index.create()
        rows = [
            {
                "number": number,
                "kind": "odd one" if number % 2 else "even-one",
                "title": f"selling {WORDS[number % 6]}" + " rare" * (number == 20),
                "place": f"{number},0",
                "point": [number, 0.0] if storage == "json" else numpy.array([number, 0], "float32").tobytes(),
            }
            for number in NUMBERS
        ]
        index.load(rows, keys=[index.key(str(number)) for number in NUMBERS])
        return index

    @staticmethod
    def numbers(index, query):
        return [int(row["number"]) for row in index.query(query)]

    def check(self):
        for index in self.indexes:
            found = SearchIndex.from_existing(index.name, redis_client=self.client)
            same(found.schema.index, index.schema.index)
            same(found.schema.field_names, index.schema.field_names)
            same(found.schema.fields["point"].attrs, index.schema.fields["point"].attrs)
            same(int(found.info()["num_docs"]), len(NUMBERS))
            self.check_filters(found)
            self.check_rankings(found)
        for word in WORDS[:-1]:
            hits = self.cache.check(f"explain {word} to me")
            same([(hit["response"], hit["metadata"]) for hit in hits], [(word.upper(), {"length": len(word)})])
        same(self.cache.check("what is a fog"), [])

    def check_filters(self, index):
        for condition, expected in [
            ((Tag("kind") == "odd one") & (Num("number") < 7), [1, 3, 5]),
            ((Tag("kind") != "even-one") & (Num("number") >= 21), [21, 23]),
            ((Text("title") == "rare") | (Num("number") == 2), [2, 20]),
            (Text("title") % "dru*", [3, 9, 15, 21]),
            (Text("title") % "sells cats", [2, 8, 14, 20]),
            (Geo("place") == GeoRadius(10, 0, 150, "km"), [9, 10, 11]),
        ]:
            same(self.numbers(index, FilterQuery(condition, ["number"], sort_by="number")), expected)
            same(index.query(CountQuery(condition)), len(expected))
        pages = index.paginate(FilterQuery(return_fields=["number"], sort_by="number"), page_size=7)
        same([int(row["number"]) for page in pages for row in page], list(NUMBERS))

    def check_rankings(self, index):
        near, is_odd = ([10.25, 0], "point", ["number"]), Tag("kind") == "odd one"
        rows = index.query(VectorQuery(*near, num_results=2))
        same([(int(row["number"]), float(row["vector_distance"])) for row in rows], [(10, 0.0625), (11, 0.5625)])
        same(self.numbers(index, VectorQuery(*near, filter_expression=is_odd, num_results=3)), [11, 9, 13])
        same(self.numbers(index, VectorRangeQuery(*near, distance_threshold=2)), [10, 11, 9])
        ranked = self.numbers(index, TextQuery("rare cat", "title", return_fields=["number"], stopwords=None))
        same((ranked[0], sorted(ranked)), (20, [2, 8, 14, 20]))
        # The text lifts the second nearest document to the top.
        both, options = ("rare", "title", [20.6, 0], "point"), {"return_fields": ["number"], "stopwords": None}
        same(self.numbers(index, AggregateHybridQuery(*both, num_results=3, **options)), [20, 21, 22])
        # redis-py cannot route FT.HYBRID in a cluster.
        if self.mode != "cluster":
            query = HybridQuery(*both, combination_method="RRF", num_results=3, **options)
            # Only the first is certain: all others have the same text score, and any rank by it.
            ranked = self.numbers(index, query)
            same((ranked[0], len(ranked)), (20, 3))

    def change(self):
        for index in self.indexes:
            same(index.drop_keys(index.key("10")), 1)
            same(self.numbers(index, VectorQuery([10.25, 0], "point", ["number"], num_results=2)), [11, 9])
            index.delete(drop=True)
            assert not index.exists()
            same(list(self.client.scan_iter(f"{index.prefix}*")), [])
        self.cache.drop(keys=[self.cache.check("cat")[0]["key"]])
        same([len(self.cache.check(word)) for word in ["cat", "boat"]], [0, 1])


class Order(TypedDict):
    steps: Annotated[list[str], operator.add]


class LangGraph:
    """Runs that wait for an approval, and a store with vectors."""

    # The last one has all its keys in the slot whose master `search_failover` loses.
    THREADS = [{"configurable": {"thread_id": name}} for name in ["order-0", "order-1", "order-2", "{shop}"]]

    def __init__(self, port, mode):
        self.client = client = connect(port, mode)
        self.saver = RedisSaver(redis_client=client)
        self.store = RedisStore(client, index={"dims": len(embed("")), "embed": WordCounts(), "fields": ["text"]})
        self.saver.setup()
        self.store.setup()
        self.reservations = 0
        builder = StateGraph(Order).add_sequence([("reserve", self.reserve), ("approve", self.approve)])
        self.graph = builder.add_edge(START, "reserve").compile(checkpointer=self.saver)
        for thread in self.THREADS:
            # Otherwise the saver writes a checkpoint and its interrupt in two threads, and may lose the interrupt.
            paused = self.graph.invoke({"steps": []}, thread, durability="sync")
            same(paused["__interrupt__"][0].value, "ship it?")
        for user in ["ann", "bob"]:
            for word in WORDS:
                self.store.put(("notes", user), word, {"text": f"{user} saw a {word}", "length": len(word)})

    def reserve(self, _):
        self.reservations += 1
        return {"steps": ["reserved"]}

    def approve(self, _):
        return {"steps": [interrupt("ship it?")]}

    def check(self):
        for thread in self.THREADS:
            state = self.graph.get_state(thread)
            same((state.values, state.next), ({"steps": ["reserved"]}, ("approve",)))
            same([pending.value for pending in state.interrupts], ["ship it?"])
            same([past.metadata["step"] for past in self.graph.get_state_history(thread)], [1, 0, -1])
        same(len(list(self.saver.list(None, filter={"source": "input"}))), len(self.THREADS))
        same(self.store.get(("notes", "bob"), "elm").value, {"text": "bob saw a elm", "length": 3})
        same(sorted(self.store.list_namespaces()), [("notes", "ann"), ("notes", "bob")])
        same(sorted(item.key for item in self.store.search(("notes", "ann"))), WORDS)
        nearest = self.store.search(("notes", "ann"), query="drum drum cat", limit=2)
        same([item.value["text"] for item in nearest], ["ann saw a drum", "ann saw a cat"])

    def change(self):
        for thread in self.THREADS:
            same(self.graph.invoke(Command(resume="approved"), thread), {"steps": ["reserved", "approved"]})
        # The runs went on from their checkpoints, and did not begin again.
        same(self.reservations, len(self.THREADS))
        self.saver.delete_thread("order-0")
        same([len(list(self.saver.list(thread))) for thread in self.THREADS], [0, 4, 4, 4])
        self.store.delete(("notes", "ann"), "drum")
        same([item.key for item in self.store.search(("notes", "ann"), query="drum drum cat", limit=1)], ["cat"])


class LangChain:
    """A vector store and the histories of two chats. langchain-redis takes no cluster client."""

    def __init__(self, port, mode):
        # The chat history cannot read FT.INFO in RESP3, from Redis either.
        client = connect(port, mode, protocol=2)
        fields = [{"name": "shelf", "type": "tag"}]
        config = RedisConfig(index_name="library", redis_client=client, metadata_schema=fields)
        self.store = RedisVectorStore(WordCounts(), config=config)
        for shelf in ["top", "low"]:
            texts, ids = [f"{shelf} {word}" for word in WORDS], [f"{shelf}-{word}" for word in WORDS]
            self.store.add_texts(texts, [{"shelf": shelf} for _ in WORDS], ids=ids)
        self.chats = [RedisChatMessageHistory(name, redis_client=client) for name in ["chat-1", "chat-2"]]
        for word in WORDS:
            self.chats[0].add_user_message(f"spell {word}")
            self.chats[1].add_ai_message(word)

    def nearest(self, text, count, **options):
        return [document.page_content for document in self.store.similarity_search(text, count, **options)]

    def check(self):
        same(sorted(self.nearest("boat", 2)), ["low boat", "top boat"])
        same(self.nearest("fog fog elm", 2, filter=Tag("shelf") == "low"), ["low fog", "low elm"])
        [(document, distance)] = self.store.similarity_search_with_score("cat", 1, filter=Tag("shelf") == "top")
        same((document.page_content, document.metadata["shelf"], round(distance, 4)), ("top cat", "top", 0))
        same([message.content for message in self.chats[0].messages], [f"spell {word}" for word in WORDS])
        same([(message.type, message.content) for message in self.chats[1].messages], [("ai", word) for word in WORDS])
        same([message["content"] for message in self.chats[0].search_messages("drum")], ["spell drum"])

    def change(self):
        assert self.store.delete(["top-boat"])
        same(self.nearest("boat boat cat", 2, filter=Tag("shelf") == "top")[0], "top cat")
        self.chats[0].clear()
        same([len(chat) for chat in self.chats], [0, len(WORDS)])


class RedisOm:
    """A model of hashes and one of JSON documents. redis-om has no cluster client."""

    def __init__(self, port, mode):
        client = connect(port, mode, decode_responses=True)
        # The migrator takes all models of the process, also those of the previous port.
        model_registry.clear()

        class Customer(HashModel, index=True):
            age: int = Field(index=True, sortable=True)
            email: str = Field(index=True)
            about: str = Field(index=True, full_text_search=True)

            class Meta:
                database = client

        class Address(EmbeddedJsonModel, index=True):
            city: str = Field(index=True)

            class Meta:
                database, embedded = client, True

        class Shop(JsonModel, index=True):
            size: int = Field(index=True, sortable=True)
            is_open: bool = Field(index=True)
            goods: list[str] = Field(index=True)
            address: Address

            class Meta:
                database = client

        self.client, self.customer, self.shop = client, Customer, Shop
        Migrator(conn=client).run()
        for number in NUMBERS:
            word, address = WORDS[number % 6], Address(city="New York" if number < 3 else "Oslo")
            Customer(age=number, email=f"c-{number}@example.com", about=f"likes a {word}").save()
            Shop(size=number, is_open=number % 2 == 0, goods=[word, "tea"], address=address).save()

    def ages(self, *conditions):
        return [customer.age for customer in self.customer.find(*conditions).sort_by("age").all()]

    def sizes(self, *conditions):
        return [shop.size for shop in self.shop.find(*conditions).sort_by("-size").all()]

    def check(self):
        customer, shop, migrator = self.customer, self.shop, Migrator(conn=self.client)
        migrator.detect_migrations()
        same(migrator.migrations, [])
        same(self.ages(), list(NUMBERS))
        same(self.ages(customer.email == "c-7@example.com"), [7])
        same(self.ages((customer.age < 2) | (customer.age >= 23)), [0, 1, 23])
        same(self.ages(customer.about % "boats", ~(customer.age == 7)), [1, 13, 19])
        same(self.sizes(shop.address.city == "New York"), [2, 1, 0])
        same(self.sizes(shop.goods << ["cat", "drum"], shop.is_open == True), [20, 14, 8, 2])  # noqa: E712
        same(shop.find(shop.goods << ["tea"]).count(), len(NUMBERS))
        same([found.size for found in shop.find().sort_by("size").page(offset=10, limit=3)], [10, 11, 12])

    def change(self):
        self.customer.find(self.customer.age == 7).first().update(age=70)
        same(self.ages(self.customer.about % "boat"), [1, 13, 19, 70])
        self.shop.find(self.shop.address.city == "Oslo").delete()
        same(self.sizes(), [2, 1, 0])


def main():
    for port, mode in zip(map(int, sys.argv[1::2]), sys.argv[2::2], strict=True):
        connect(port, mode).flushall()
        for library in [RedisVl, LangGraph] + ([] if mode == "cluster" else [LangChain, RedisOm]):
            print(mode, library.__name__, flush=True)
            written = library(port, mode)
            written.check()
            written.change()


if __name__ == "__main__":
    main()
