"""The record of the jobs that have run: a file with one line for each run. It does not depend on the server."""

import os
import pathlib

PATH = pathlib.Path(os.environ["RUNS"])


def record(number):
    with PATH.open("a") as file:
        file.write(f"{number}\n")


def numbers():
    # The last part is empty, or a line that is being written.
    return [int(line) for line in PATH.read_text().split("\n")[:-1]]
