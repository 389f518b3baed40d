"""Calls to a silent server end: by a timeout, or within a second of Ctrl-C. The scenarios are in stalls_worker.py."""

import json

import pytest

from harness.s3_servers import KEY, SECRET
from harness.workers import EMBEDDED, NO_CACHE, run_script


def run_scenario(name: str, argument, config: dict | None = None) -> None:
    run_script("stalls_worker.py", name, json.dumps(argument), config=config)


@pytest.fixture(params=["postgresql", pytest.param("mariadb", marks=pytest.mark.full), "minio"])
def server(request):
    """The parameters of a mount, with the server's port."""
    started = request.getfixturevalue(request.param)
    if request.param != "minio":
        return started
    return {
        "bucket": "tree",
        "region": "us-east-1",
        "access_key_id": KEY,
        "secret_access_key": SECRET,
        "port": int(started.rpartition(":")[2]),
    }


@pytest.mark.integration
def test_silent_server(server):
    run_scenario("interrupt_every_call", server, EMBEDDED)
    run_scenario("time_out_only_in_silence", server, NO_CACHE)
    run_scenario("interrupt_during_renewal", server)
    run_scenario("abandon_mutations", server, EMBEDDED)


@pytest.mark.integration
def test_cached_reads_wait_for_a_silent_server(server):
    run_scenario("delay_cached_reads", server, EMBEDDED)


@pytest.mark.full
def test_cached_reads_time_out(server):
    run_scenario("time_out_cached_reads", server, EMBEDDED)


@pytest.mark.integration
def test_silent_mariadb_with_tls(mariadb_with_tls):
    run_scenario("interrupt_every_call", mariadb_with_tls, EMBEDDED)


@pytest.mark.full
def test_default_timeouts(server):
    run_scenario("time_out_by_default", server, NO_CACHE)


@pytest.mark.parametrize("provider", ["memory", "filesystem"])
def test_waits_for_path_locks(provider):
    run_scenario("interrupt_lock_waits", provider)


@pytest.mark.parametrize("kind", ["sqlfs", "queuefs"])
def test_busy_sqlite(kind):
    run_scenario("interrupt_busy_sqlite", kind)


def test_silent_redis(redis):
    run_scenario("interrupt_redis", redis.port)


def test_redis_that_is_silent_from_the_start():
    run_scenario("interrupt_connecting_to_redis", None)


def test_redis_queue_is_created_despite_a_lost_reply(redis):
    run_scenario("lose_the_reply_to_mkdir", redis.port)
