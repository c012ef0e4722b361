"""Django Channels on channels_redis. A worker receives jobs on a channel, and sends the results to a group.

Each receive runs a script on two keys that it does not declare. Each send to the group runs one on all of its channels.
This module is also the worker's settings.
"""

import asyncio
import os
import sys

import runs
from channels.consumer import AsyncConsumer
from channels.routing import ChannelNameRouter
from channels_redis.core import RedisChannelLayer

# With two workers on one channel, channels_redis may deliver a message twice on any server.
WORKERS = [[sys.executable, "-m", "django", "runworker", "jobs", "--settings", "with_channels"]]
MEMBERS = ["first", "second", "third"]

# An idle receive blocks for five seconds, which is also the default socket timeout of redis-py 8.
CONFIG = {"hosts": [{"address": f"{os.environ['BROKER']}/8", "socket_timeout": None}]}
CHANNEL_LAYERS = {"default": {"BACKEND": "channels_redis.core.RedisChannelLayer", "CONFIG": CONFIG}}
INSTALLED_APPS = ["channels"]
ASGI_APPLICATION = "with_channels.application"


class Doubler(AsyncConsumer):
    async def double(self, message):
        runs.record(message["number"])
        await self.channel_layer.group_send("results", {"type": "result", "value": 2 * message["number"]})


application = ChannelNameRouter({"jobs": Doubler.as_asgi()})
run = asyncio.Runner().run
layer = RedisChannelLayer(**CONFIG)


def send(number):
    if number == 0:
        for member in MEMBERS:
            run(layer.group_add("results", member))
    run(layer.send("jobs", {"type": "double", "number": number}))


def check_result(job, number, timeout_s):
    for member in MEMBERS:
        assert run(asyncio.wait_for(layer.receive(member), timeout_s))["value"] == 2 * number


def leftovers():
    async def lengths():
        return [await layer.connection(0).zcard(layer.prefix + channel) for channel in ["jobs", *MEMBERS]]

    return run(lengths())
