"""Dramatiq. Its broker is one Lua script, which uses keys that it does not declare."""

import os
import sys

import dramatiq
import runs
from dramatiq.brokers.redis import RedisBroker

WORKERS = 2 * [[sys.executable, "-m", "dramatiq", "with_dramatiq", "--processes", "1"]]

broker = RedisBroker(url=f"{os.environ['BROKER']}/4?{os.environ['URL_OPTIONS']}")
dramatiq.set_broker(broker)


@dramatiq.actor
def record(number):
    runs.record(number)


def send(number):
    return record.send(number)


def check_result(job, number, timeout_s):
    """By default Dramatiq keeps no results."""


def leftovers():
    """The keys of messages that are queued, unacknowledged or dead."""
    return broker.client.keys("dramatiq:default*") + broker.client.keys("dramatiq:__acks__*")
