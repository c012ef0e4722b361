"""rq as applications use it: jobs at once, later, behind others and again. Arguments: as `work` says, of a replicated server.

Jobs are added and done until SIGTERM, also while no node leads. None may be lost. A job that a worker has taken without hearing so stays
in the intermediate queue of rq, which reports it after a minute, and the job behind it waits. If a worker misses the reply to the
transaction that ends a job, the job behind it stays in the ready registry until rq's next maintenance. Both happen with Valkey too.
"""

import datetime
import multiprocessing

import leader
import redis
from redis.backoff import ConstantBackoff
from redis.retry import Retry as ClientRetry
from rq import Queue, Retry, Worker, get_current_job
from rq.job import Job
from work import PORTS, goes_on, wait_for_rest, wait_until

# How many jobs are added before a test goes on, how many workers do them, and how many jobs wait at most.
ENOUGH, WORKERS, WAITING = 12, 2, 5
TIMEOUT_S = 60
EVERY_S = 0.05


def double(number):
    return 2 * number


def add_one():
    return get_current_job().dependency.return_value() + 1


def fail_once():
    if get_current_job().retries_left == 2:
        raise ValueError("the first time")
    return "again"


def connect(port):
    """A client that waits for the next leader."""
    return redis.Redis(port=port, retry=ClientRetry(ConstantBackoff(EVERY_S), int(TIMEOUT_S / EVERY_S)))


def work_on(port):
    # It has its scheduler in a process of its own.
    Worker(["jobs"], connection=connect(port)).work(with_scheduler=True, logging_level="WARNING")


def main():
    port = leader.port_to(PORTS)
    connection = connect(port)
    queue = Queue("jobs", connection=connection)
    # rq starts further processes, which a daemon may not.
    workers = [multiprocessing.get_context("fork").Process(target=work_on, args=(port,)) for _ in range(WORKERS)]
    for worker in workers:
        worker.start()
    try:
        expected = {}
        while goes_on(len(expected), ENOUGH):
            wait_until("a shorter queue", lambda: len(queue) < WAITING, TIMEOUT_S, EVERY_S)
            number = len(expected)
            first = queue.enqueue("rq_jobs.double", number, job_id=f"first-{number}", result_ttl=-1)
            expected[first.id] = 2 * number
            if number % 10 == 0:
                behind = queue.enqueue("rq_jobs.add_one", depends_on=first, job_id=f"behind-{number}", result_ttl=-1)
                later = queue.enqueue_in(datetime.timedelta(seconds=1), "rq_jobs.double", 21, job_id=f"later-{number}", result_ttl=-1)
                again = queue.enqueue("rq_jobs.fail_once", retry=Retry(max=2), job_id=f"again-{number}", result_ttl=-1)
                expected |= {behind.id: 2 * number + 1, later.id: 42, again.id: "again"}

        def undone():
            queue.ready_job_registry.cleanup()
            jobs = Job.fetch_many(list(expected), connection=connection)
            return {id for id, job in zip(expected, jobs) if job is None or job.return_value() != expected[id]}

        def are_taken(jobs):
            taken = {id.removeprefix("rq:job:") for id in queue.intermediate_queue.get_job_ids()}
            return all(id in taken or id.replace("behind", "first") in taken for id in jobs)

        try:
            left = wait_for_rest(undone, are_taken)
        except AssertionError:
            print({id: connection.hmget(Job.key_for(id), "status", "retries_left") for id in undone()}, flush=True)
            raise
        print(f"{len(expected)} jobs, stuck: {left}", flush=True)
        assert len({id.replace("behind", "first") for id in left}) <= WORKERS
    finally:
        for worker in workers:
            worker.terminate()
        for worker in workers:
            worker.join()


if __name__ == "__main__":
    main()
