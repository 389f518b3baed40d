"""`ragfs doctor` warns of an ov.conf whose replicas would not share their tasks or watches."""

import json

import pytest

from harness.command import ragfs_json
from harness.config import agfs_config, write_config
from harness.redis_server import RedisServer

TASKS, WATCHES, ACCOUNTS = "404 for the tasks", "watches", "accounts"
REMOTE_INDEX = {"vectordb": {"backend": "http"}}


def provider(name: str) -> dict:
    return {"provider": name}


@pytest.fixture
def doctor(tmp_path):
    """Returns the findings for a storage that several hosts can share, and that needs no server."""
    (tmp_path / "viking").mkdir()

    def findings(storage: dict, agfs: dict | None = None, **sections) -> list[dict]:
        storage = {"workspace": str(tmp_path), "agfs": {"backend": "local_to_nas", **(agfs or {})}, **storage}
        (tmp_path / "ov.conf").write_text(json.dumps({"storage": storage, **sections}))
        return ragfs_json("--config", tmp_path / "ov.conf", "doctor", env={"PATH": "/nonexistent"})["findings"]

    return findings


def about_replicas(findings: list[dict]) -> list[dict]:
    return [finding for finding in findings if finding["subject"] == "replicas"]


def test_names_what_the_replicas_do_not_share(doctor):
    for storage, expected in (
        (REMOTE_INDEX, [TASKS, WATCHES]),
        ({"skip_process_lock": "True"}, [TASKS, WATCHES]),
        (REMOTE_INDEX | {"meta_store": provider(" SQLite ")}, [TASKS, WATCHES, ACCOUNTS]),
        (REMOTE_INDEX | {"meta_store": provider("file")}, [WATCHES]),
        (REMOTE_INDEX | {"meta_store": None, "task_store": provider("mysql")}, [WATCHES]),
        (REMOTE_INDEX | {"task_store": provider("sqlite"), "watch_store": provider("postgres")}, [TASKS]),
    ):
        [finding] = about_replicas(doctor(storage))
        assert finding["ok"] and finding["detail"].startswith("warning: "), finding
        assert [text for text in (TASKS, WATCHES, ACCOUNTS) if text in finding["detail"]] == expected, storage
        assert "storage.meta_store" in finding["hint"] and "moves no account" in finding["hint"]


def test_accepts_shared_stores(doctor):
    for stores in (
        *({"meta_store": provider(name)} for name in ("postgres", "mysql", "http")),
        {"task_store": provider("file"), "watch_store": provider("mysql")},
    ):
        [finding] = about_replicas(doctor(REMOTE_INDEX | stores))
        assert finding["detail"] == "they share their tasks and watches"


def test_says_nothing_about_a_single_host(doctor):
    for storage, agfs in (
        ({}, {}),
        ({"vectordb": {"backend": "local"}, "skip_process_lock": False}, {}),
        (REMOTE_INDEX, {"backend": "local"}),
        (REMOTE_INDEX, {"pathlock": provider("sqlite")}),
        (REMOTE_INDEX, {"pathlock": provider("memory")}),
    ):
        assert not about_replicas(doctor(storage, agfs)), (storage, agfs)


def test_the_redis_of_the_coordination_must_not_evict(doctor, tmp_path, monkeypatch):
    """No server has run yet, so only the configuration shows that Redis holds more than the cache."""
    with RedisServer("--maxmemory", "64mb") as redis:
        module_file = write_config(tmp_path / "ragfs.yaml", agfs_config(cache=provider("redis")))
        monkeypatch.setenv("RAGFS_CONFIG", str(module_file))
        cache = {"instances": {"default": {"provider": "redis", "params": {"endpoints": [redis.url]}}}}

        def advice() -> list[str]:
            findings = doctor({}, {"coordination": provider("cache")}, cache=cache)
            return [finding["detail"] for finding in findings if "maxmemory-policy" in finding["detail"]]

        assert advice() == []
        redis.succeed("CONFIG", "SET", "maxmemory-policy", "allkeys-lfu")
        [warning] = advice()
        assert warning.endswith("use noeviction")
