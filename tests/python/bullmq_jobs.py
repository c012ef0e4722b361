"""BullMQ as applications use it: jobs at once, later, again and by priority. Arguments: as `work` says.

In a cluster, jobs are added and done until SIGTERM. None may be lost. A job may run twice only if BullMQ has reported why: its worker
could not say that the job was done, or could not renew its lock.
"""

import asyncio
import collections
import time

from bullmq import Queue, Worker
from redis.asyncio import Redis
from redis.asyncio.cluster import ClusterNode, RedisCluster
from redis.exceptions import RedisClusterException, RedisError
from work import IS_CLUSTER, PORTS, TAG, goes_on

# How many jobs are added before a test goes on, and how many workers do them.
ENOUGH, WORKERS = 100, 2
TIMEOUT_S = 60
# What a client gets while a leader is missing.
FAULTS = (RedisError, RedisClusterException, OSError)
# Locks are short, so that a job whose worker has lost it is soon given to another one.
OPTIONS = {"concurrency": 4, "runRetryDelay": 50, "lockDuration": 2000, "stalledInterval": 500, "maxStalledCount": 1000, "drainDelay": 1}


def options(**more):
    """With a connection of its own."""
    if IS_CLUSTER:
        connection = RedisCluster(startup_nodes=[ClusterNode("127.0.0.1", port) for port in PORTS], decode_responses=True)
    else:
        connection = Redis(host="127.0.0.1", port=PORTS[0], decode_responses=True)
    return {"connection": connection, "prefix": TAG, **more}


async def until(what, condition):
    deadline = time.monotonic() + TIMEOUT_S
    while not await condition():
        assert time.monotonic() < deadline, f"waited in vain for {what}"
        await asyncio.sleep(0.01)


async def every_way():
    queue = Queue("ways", options())
    done, began = [], time.time()

    async def process(job, token):
        if job.name == "fails" and job.attemptsMade < 2:
            raise ValueError(f"attempt {job.attemptsMade}")
        if job.name == "hopeless":
            raise ValueError("no way")
        if job.name == "tells":
            await job.updateProgress(50)
            await job.log("half of it")
        done.append((job.name, time.time() - began))
        return {"doubled": job.data.get("value", 0) * 2}

    await queue.pause()
    await queue.add("plain", {"value": 21})
    await queue.add("later", {}, {"delay": 300})
    await queue.add("fails", {}, {"attempts": 3, "backoff": {"type": "fixed", "delay": 10}})
    hopeless = await queue.add("hopeless", {}, {"attempts": 2})
    tells = await queue.add("tells", {"value": 1})
    for priority in (3, 1, 2):
        await queue.add(f"priority {priority}", {}, {"priority": priority})
    await queue.addBulk([{"name": "bulk", "data": {"value": value}} for value in range(5)])
    removed = await queue.add("removed", {})
    await removed.remove()
    same = [await queue.add("once", {}, {"jobId": "the-same"}) for _ in range(2)]
    assert same[0].id == same[1].id == "the-same"
    counts = await queue.getJobCounts("paused", "wait", "delayed", "prioritized")
    assert counts["delayed"] == 1 and counts["prioritized"] == 3 and counts["paused"] + counts["wait"] == 10, counts
    assert await queue.isPaused()

    worker = Worker("ways", process, {**options(**OPTIONS), "concurrency": 1})
    await queue.resume()

    async def all_done():
        counts = await queue.getJobCounts("completed", "failed")
        return counts == {"completed": 13, "failed": 1}

    await until("fourteen jobs", all_done)
    names = [name for name, _ in done]
    in_order = ["priority 1", "priority 2", "priority 3"]
    assert sorted(names) == sorted(["plain", "later", "fails", "tells", "once", *in_order] + ["bulk"] * 5), names
    assert [name for name in names if name.startswith("priority")] == in_order, names
    assert dict(done)["later"] >= 0.3, done
    failed = (await queue.getFailed())[0]
    assert (failed.id, failed.failedReason, failed.attemptsMade) == (hopeless.id, "no way", 2), vars(failed)
    told = next(job for job in await queue.getCompleted() if job.id == tells.id)
    assert (told.progress, told.returnvalue) == (50, {"doubled": 2}), vars(told)
    await worker.close()
    await queue.obliterate(force=True)
    await queue.close()


async def many():
    queue = Queue("many", options())
    runs, excused, errors = collections.Counter(), set(), []

    async def process(job, token):
        runs[job.id] += 1
        await asyncio.sleep(0.001)

    workers = [Worker("many", process, options(**OPTIONS)) for _ in range(WORKERS)]
    for worker in workers:
        worker.on("failed", lambda job, error: excused.add(job.id))
        worker.on("stalled", excused.add)
        worker.on("error", lambda error, job=None: (errors.append(repr(error)), job and excused.add(job.id)))

    added = 0
    while goes_on(added, ENOUGH):
        added += 1
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            try:
                # The id makes it safe to add the job again after an unknown outcome.
                await queue.add("job", {"number": added}, {"jobId": f"job-{added}", "attempts": 1000})
                break
            except FAULTS as error:
                assert time.monotonic() < deadline, error
                errors.append(repr(error))
                await asyncio.sleep(0.01)

    async def all_done():
        try:
            counts = await queue.getJobCounts("completed", "wait", "active", "delayed", "failed")
        except FAULTS as error:
            errors.append(repr(error))
            return False
        return counts == {"completed": added, "wait": 0, "active": 0, "delayed": 0, "failed": 0}

    await until(f"{added} jobs: {len(runs)} were run, {errors[-20:]}", all_done)
    twice = {job for job, count in runs.items() if count > 1}
    print(f"added {added} twice {len(twice)} errors {len(errors)}", *sorted(set(errors))[:20], sep="\n")
    assert set(runs) == {f"job-{number}" for number in range(1, added + 1)}
    assert twice <= excused, twice - excused
    for worker in workers:
        await worker.close()
    await queue.close()


async def main():
    if not IS_CLUSTER:
        await every_way()
    await many()


asyncio.run(main())
