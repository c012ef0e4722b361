"""Sends jobs to real workers of a task queue until SIGTERM, and then checks that each job has run exactly once.

Arguments: the library (NAME of a module `with_NAME`), a port, the seconds between two jobs, and the file in which the
jobs record their runs. Dramatiq and BullMQ append the environment variable URL_OPTIONS to their URL.

Otherwise the libraries keep their default settings, and nothing here retries: any error ends the program.
"""

import collections
import ctypes
import importlib
import os
import pathlib
import re
import signal
import subprocess
import sys
import threading
import time

# How many jobs may be unfinished.
OPEN_MAX = 8
TIMEOUT_S = 40
POLL_S = 0.01
PR_SET_PDEATHSIG = 1
# How Python and Sidekiq log an exception.
EXCEPTION = re.compile("Traceback| WARN: | ERROR: ")


def end_with_parent():
    """A failed test kills this program, which then cannot stop its workers."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGTERM)


def start_worker(command, log):
    folder = pathlib.Path(__file__).parent
    return subprocess.Popen(command, cwd=folder, stdout=log, stderr=log, preexec_fn=end_with_parent)


def wait_until(what, condition, workers):
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        assert all(worker.poll() is None for worker in workers), "a worker has stopped"
        if condition():
            return
        assert time.monotonic() < deadline, f"waited in vain for {what()}"
        time.sleep(POLL_S)


def produce(library, runs, workers, pause_s):
    """Returns how many jobs were sent."""
    stop = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    sent, unfinished = 0, {}

    def unfinished_count():
        for number in sorted(unfinished.keys() & set(runs.numbers())):
            library.check_result(unfinished.pop(number), number, TIMEOUT_S)
        return len(unfinished)

    def jobs():
        return f"the jobs {sorted(unfinished)}"

    while not stop.wait(pause_s):
        wait_until(jobs, lambda: unfinished_count() < OPEN_MAX, workers)
        unfinished[sent] = library.send(sent)
        sent += 1
    wait_until(jobs, lambda: unfinished_count() == 0, workers)
    wait_until(lambda: f"an empty broker: {library.leftovers()}", lambda: not any(library.leftovers()), workers)
    return sent


def main():
    name, port, pause_s, path = sys.argv[1:]
    os.environ.update(BROKER=f"redis://127.0.0.1:{port}", RUNS=path)
    pathlib.Path(path).touch()
    runs, library = importlib.import_module("runs"), importlib.import_module(f"with_{name}")
    log_path = pathlib.Path(path).with_suffix(".log")
    with log_path.open("a") as log:
        workers = [start_worker(command, log) for command in library.WORKERS]
    try:
        sent = produce(library, runs, workers, float(pause_s))
        assert not EXCEPTION.search(log_path.read_text()), "a worker has logged an exception"
    except BaseException:
        print(log_path.read_text(), flush=True)
        raise
    finally:
        for worker in workers:
            worker.terminate()
    for worker in workers:
        worker.wait(TIMEOUT_S)
    counts = collections.Counter(runs.numbers())
    wrong = {number: counts[number] for number in range(sent) if counts[number] != 1}
    assert not wrong, f"runs of the jobs that did not run once: {wrong}"
    print(f"{name}: {sent} jobs, each run once")


if __name__ == "__main__":
    main()
