"""Django's cache, with its own Redis backend and with django-redis. There are no workers: a job is one round of calls.

`set_many` of Django's backend is a transaction over all of its keys. The counters reveal a lost or repeated write.
"""

import os

import runs
from django.conf import settings
from django.core.cache import caches

BROKER = os.environ["BROKER"]
WORKERS = []

settings.configure(
    CACHES={
        "default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": f"{BROKER}/6"},
        "django-redis": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"{BROKER}/7"},
    }
)


def send(number):
    pages = {f"page:{number}:{part}": [number, part] for part in range(5)}
    for cache in caches.all():
        cache.set_many(pages)
        assert cache.get_many(pages) == pages
        assert cache.add("rounds", 0, timeout=None) == (number == 0)
        assert cache.incr("rounds") == number + 1
        cache.delete_many(pages)
        assert cache.get_many(pages) == {}
    runs.record(number)


def check_result(job, number, timeout_s):
    """`send` has checked every reply."""


def leftovers():
    return caches["django-redis"].keys("page:*")
