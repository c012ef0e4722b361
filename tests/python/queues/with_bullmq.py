"""BullMQ with its default prefix, which has no hash tag. Its scripts use the keys of jobs without declaring them."""

import asyncio
import os
import sys
import traceback

import runs
from bullmq import Job, Queue, Worker

OPTIONS = {"connection": f"{os.environ['BROKER']}?{os.environ['URL_OPTIONS']}"}
WORKERS = 2 * [[sys.executable, __file__]]

run = asyncio.Runner().run
queue = Queue("jobs", OPTIONS)


async def double(job, token):
    runs.record(job.data["number"])
    return 2 * job.data["number"]


async def work():
    worker = Worker("jobs", double, OPTIONS)
    worker.on("error", lambda error, *_: print("Traceback:", *traceback.format_exception(error), flush=True))
    await asyncio.Event().wait()


def send(number):
    return run(queue.add("double", {"number": number}, {"delay": 100} if number % 10 == 1 else {}))


def check_result(job, number, timeout_s):
    async def result():
        while not await job.isCompleted():
            await asyncio.sleep(0.1)
        return (await Job.fromId(queue, job.id)).returnvalue

    assert run(asyncio.wait_for(result(), timeout_s)) == 2 * number


def leftovers():
    return list(run(queue.getJobCounts("wait", "active", "delayed", "failed")).values())


if __name__ == "__main__":
    run(work())
