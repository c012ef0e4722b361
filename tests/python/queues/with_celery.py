"""Celery, with the server as its broker and its result backend."""

import os
import sys

import redis
import runs
from celery import Celery

BROKER = os.environ["BROKER"]
WORKERS = [
    [sys.executable, "-m", "celery", "--app", "with_celery", "worker", "--concurrency", "2", "--hostname", name]
    for name in ("worker-0", "worker-1")
]

app = Celery("with_celery", broker=f"{BROKER}/1", backend=f"{BROKER}/2")


@app.task
def double(number):
    runs.record(number)
    return 2 * number


def send(number):
    return double.delay(number)


def check_result(job, number, timeout_s):
    assert job.get(timeout_s) == 2 * number


def leftovers():
    with redis.Redis.from_url(f"{BROKER}/1") as client:
        return [client.llen("celery"), client.hlen("unacked")]
