"""Sidekiq. This module passes each call on to the client in `with_sidekiq.rb`."""

import json
import pathlib
import subprocess

SCRIPT = pathlib.Path(__file__).with_suffix(".rb")
WORKERS = 2 * [["sidekiq", "--require", SCRIPT]]

client = subprocess.Popen(["ruby", SCRIPT], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def call(request):
    print(request, file=client.stdin, flush=True)
    return json.loads(client.stdout.readline())


def send(number):
    return call(number)


def check_result(job, number, timeout_s):
    """Sidekiq keeps no results."""


def leftovers():
    return call("leftovers")
