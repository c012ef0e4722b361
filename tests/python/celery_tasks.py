"""Celery as applications use it, with the same server as its broker and for its results. Arguments: as `work` says, of a replicated server.

Tasks are sent and done until SIGTERM, also while no node leads. Celery takes a message from its queue and notes afterwards that it has it:
if the leader dies in between, the message is gone. So that may happen to one message of each worker.
"""

import multiprocessing
import time

import leader
import redis
from celery import Celery, chain, chord, group
from celery.exceptions import CeleryError
from kombu.exceptions import KombuError
from work import PORTS, goes_on, wait_for_rest

# How many tasks are done before a test goes on, how many are on their way at most, and how many workers there are.
ENOUGH, OPEN, WORKERS = 10, 5, 1
TIMEOUT_S = 60
FAULTS = (redis.RedisError, CeleryError, KombuError, OSError)

app = Celery("celery_tasks")
app.conf.update(
    task_acks_late=True,
    broker_connection_retry_on_startup=True,
    # A task whose worker has lost its connection is given out again after two seconds.
    broker_transport_options={"visibility_timeout": 2, "unacked_restore_interval": 1, "unacked_restore_throttle": 1},
)


@app.task
def double(number):
    return 2 * number


@app.task
def total(numbers):
    return sum(numbers)


@app.task(bind=True)
def fail_twice(self):
    if self.request.retries < 2:
        raise self.retry(countdown=0)
    return self.request.retries


def every_way():
    chained = chain(double.s(1), double.s(), double.s()).delay()
    grouped = group(double.s(number) for number in range(5)).delay()
    summed = chord((double.s(number) for number in range(5)), total.s()).delay()
    failing, later = fail_twice.delay(), double.apply_async((5,), countdown=0.5)
    assert chained.get(TIMEOUT_S) == 8 and grouped.get(TIMEOUT_S) == [0, 2, 4, 6, 8] and summed.get(TIMEOUT_S) == 20
    assert failing.get(TIMEOUT_S) == 2 and later.get(TIMEOUT_S) == 10


def work():
    app.Worker(concurrency=2, loglevel="ERROR", without_gossip=True, without_mingle=True).start()


def main():
    port = leader.port_to(PORTS)
    app.conf.update(broker_url=f"redis://127.0.0.1:{port}/1", result_backend=f"redis://127.0.0.1:{port}/2")
    workers = [multiprocessing.get_context("fork").Process(target=work) for _ in range(WORKERS)]
    for worker in workers:
        worker.start()
    sent, undone, errors = 0, set(), []

    def persist(call, *arguments, **options):
        """Calls until it succeeds. A task that is sent again has the same id."""
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            try:
                return call(*arguments, **options)
            except FAULTS as error:
                assert time.monotonic() < deadline, error
                errors.append(repr(error))
                time.sleep(0.05)

    def look():
        for number in list(undone):
            result = app.AsyncResult(f"task-{number}")
            if persist(result.successful):
                assert result.result == 2 * number
                undone.remove(number)
        return set(undone)

    def are_taken(_):
        """Whether the broker knows of no task any more."""
        with redis.Redis(port=port, db=1) as broker:
            return persist(lambda: broker.llen("celery") + broker.hlen("unacked")) == 0

    try:
        every_way()
        while goes_on(sent - len(undone), ENOUGH):
            while len(undone) < OPEN:
                persist(double.apply_async, (sent,), task_id=f"task-{sent}")
                undone.add(sent)
                sent += 1
            look()
            time.sleep(0.05)
        left = wait_for_rest(look, are_taken)
        print(f"{sent} tasks, lost: {left}", *sorted(set(errors)), sep="\n", flush=True)
        assert len(left) <= WORKERS
    finally:
        for worker in workers:
            worker.terminate()
        for worker in workers:
            worker.join()


if __name__ == "__main__":
    main()
