"""Dramatiq. Its broker is one Lua script, which uses keys that it does not declare."""

import os

import dramatiq
import runs
from dramatiq.brokers.redis import RedisBroker

broker = RedisBroker(url=f"{os.environ['BROKER']}/4")
dramatiq.set_broker(broker)


@dramatiq.actor
def record(number):
    runs.record(number)


def worker_arguments(_):
    return ["dramatiq", "with_dramatiq", "--processes", "1"]


def send(number):
    return record.send(number)


def check_result(job, number, timeout_s):
    """By default Dramatiq keeps no results."""


def leftovers():
    """The keys of messages that are queued, unacknowledged or dead."""
    return broker.client.keys("dramatiq:default*") + broker.client.keys("dramatiq:__acks__*")
