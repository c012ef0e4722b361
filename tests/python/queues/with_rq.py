"""RQ. Its workers fork a process for each job."""

import os
import sys

import redis
import runs
from rq import Queue

URL = f"{os.environ['BROKER']}/3"
WORKERS = 2 * [[sys.executable, "-m", "rq.cli", "worker", "--url", URL, "--with-scheduler", "--quiet"]]

queue = Queue(connection=redis.Redis.from_url(URL))


def double(number):
    runs.record(number)
    return 2 * number


def send(number):
    return queue.enqueue(double, number)


def check_result(job, number, timeout_s):
    assert job.latest_result(timeout_s).return_value == 2 * number
    assert len(job.results()) == 1


def leftovers():
    registries = [queue.started_job_registry, queue.failed_job_registry]
    return [len(queue), queue.intermediate_queue.get_job_ids(), *map(len, registries)]
