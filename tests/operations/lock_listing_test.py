"""`ragfs locks` lists the locks of other processes, wherever they are kept, and changes nothing."""

import contextlib
import hashlib
import json
import time

import pytest

from harness.command import ragfs, ragfs_json, succeeds
from harness.lock_peer import Peer
from harness.openviking_server import s3_storage
from harness.roots import make_tree, read_tree
from harness.s3_servers import KEY, SECRET

BOOK, NOTE, NEW = "/local/default/resources/book", "/local/default/resources/笔记 1.md", "/local/acme/resources/new é"
LOCKS = {BOOK: "tree", NOTE: "exact", NEW: "exact"}
EXPIRY = {"lock_expire_secs": 600}  # no lock expires or is renewed during a test


class Site:
    """An ov.conf, and a process that holds LOCKS."""

    def __init__(self, stack, folder, provider: str, redis=None, minio=None):
        self.storage, self.elsewhere = folder / "viking", {"XDG_RUNTIME_DIR": str(folder / "viking/none")}
        self.storage.mkdir()
        sections = {"pathlock": {"provider": provider, **EXPIRY}}
        settings = {"storage": {"workspace": str(folder), "agfs": dict(sections)}}
        mount = ("localfs", {"local_dir": str(self.storage)})
        if minio:
            settings["storage"]["agfs"] |= s3_storage(minio, KEY, SECRET)["agfs"]
            bucket = {"bucket": "tree", "region": "us-east-1", "endpoint": minio, "prefix": "openviking"}
            mount = ("s3fs", {**bucket, "access_key_id": KEY, "secret_access_key": SECRET, "use_path_style": True})
        if redis:
            settings["cache"] = {"provider": "redis", "params": {"endpoints": [redis.url]}}
            settings["service_name"] = "t"
            sections["cache"] = {"provider": "redis", "runtime_enabled": True, "redis": {"endpoints": [redis.url]}}
        (folder / "ov.conf").write_text(json.dumps(settings))
        self.config = ("-c", folder / "ov.conf")
        self.holder = Peer({"/local": mount}, sections)
        stack.callback(self.holder.kill)
        for file in (f"{BOOK}/page.md", NOTE, "/local/acme/resources/other.md"):
            self.holder.ensure_parent_dirs(file)
            self.holder.write(file, b"text")
        self.started = time.monotonic()
        self.leases = {path: self.holder.acquire(path, kind) for path, kind in LOCKS.items()}
        self.locked = time.monotonic()

    def locks(self, *arguments, **options) -> dict:
        return {lock["path"]: lock for lock in ragfs_json(*self.config, "locks", *arguments, **options)["locks"]}


@pytest.fixture
def stack():
    with contextlib.ExitStack() as entered:
        yield entered


@pytest.mark.parametrize("place", ["disk", "redis", "memory", pytest.param("s3", marks=pytest.mark.integration)])
def test_held_locks_are_listed(place, stack, tmp_path, request):
    servers = {name: request.getfixturevalue(name) for name in {"redis": ["redis"], "s3": ["minio"]}.get(place, [])}
    site = Site(stack, tmp_path, {"redis": "cache", "memory": "memory"}.get(place, "filesystem"), **servers)
    before, least_ms = read_tree(site.storage), int((time.monotonic() - site.locked) * 1000)
    locks = site.locks()
    assert {path: lock["kind"] for path, lock in locks.items()} == LOCKS
    for path, lock in locks.items():
        assert (lock["owner"], lock["pid"], lock["state"]) == (site.leases[path]["owner_id"], site.holder.pid, "held")
        assert least_ms <= lock["age_ms"] <= (time.monotonic() - site.started) * 1000 + 1000
    assert {*site.locks("viking://resources")} == {BOOK, NOTE} and {*site.locks(NEW)} == {NEW}
    assert {*site.locks("viking://resources/book/a/b.md")} == {BOOK} and not site.locks(f"{NOTE}/below")
    header, row, *note = succeeds(*site.config, "locks", BOOK).splitlines()
    assert header.split() == ["KIND", "STATE", "AGE", "PROCESS", "OWNER", "PATH"]
    assert row.split()[:2] + row.split()[-3:] == ["tree", "held", str(site.holder.pid), locks[BOOK]["owner"], BOOK]
    assert ("only in the memory" in "".join(note)) == (place == "memory")

    remote = site.locks(env=site.elsewhere)  # as on another host
    if place == "memory":
        assert not remote and "asked 0 processes" in succeeds(*site.config, "locks", env=site.elsewhere)
    else:
        assert {lock["owner"] for lock in remote.values()} == {lock["owner"] for lock in locks.values()}
        assert not any("pid" in lock for lock in remote.values())
        exact = {path for path, lock in remote.items() if lock["is_path_exact"]}
        assert exact == ({*LOCKS} if place == "redis" else {BOOK, NOTE})  # a lock file cannot spell a missing "new é"
        assert {*site.locks(NEW, env=site.elsewhere)} == {NEW}
        assert {*site.locks(f"{BOOK}/page.md", env=site.elsewhere)} == {BOOK}
    assert read_tree(site.storage) == before
    for lease in site.leases.values():
        site.holder.release(lease)
    assert not site.locks()


def test_locks_without_a_holder_are_stale(stack, tmp_path):
    site = Site(stack, tmp_path, "filesystem")
    under_root = ragfs_json("--root", site.storage, "locks", env=site.elsewhere)["locks"]
    assert {BOOK, NOTE} < {f"/local{lock['path']}" for lock in under_root}
    site.holder.kill()
    renewed_ns = time.time_ns() - 700 * 10**9
    make_tree(site.storage, {"old/.path.ovlock": f"far:{renewed_ns}:T".encode(), "new/.path.ovlock": b"\x1b[2J"})
    before, locks = read_tree(site.storage), site.locks()
    damaged = locks.pop("/local/new")
    assert (damaged["state"], damaged["owner"]) == ("held", "")
    assert [lock["state"] for lock in locks.values()] == ["stale"] * 4 and locks["/local/old"]["age_ms"] >= 700_000
    assert read_tree(site.storage) == before
    assert "not in any mount" in ragfs(*site.config, "locks", "/resources", code=1).stderr


@pytest.mark.parametrize("place", ["disk", "redis"])
def test_the_command_respects_and_lists_holders(place, stack, tmp_path, request):
    redis = request.getfixturevalue("redis") if place == "redis" else None
    site = Site(stack, tmp_path, "cache" if redis else "filesystem", redis)
    now_ns, expired_ns = time.time_ns(), time.time_ns() - 700 * 10**9
    tokens = {
        "held": f"v2|job|first:E:{now_ns},second:T:{now_ns}",
        "shrunk": f"v2|job|first:T:{expired_ns},second:E:{now_ns}",
        "expired": f"v2|job|first:T:{expired_ns}",
    }
    for name, token in tokens.items():
        path = f"/local/v2/{name}"
        sidecar = f"v2/.exact.ovlock.{name}.{hashlib.sha1(path.encode()).hexdigest()[:16]}"
        make_tree(site.storage, {f"v2/{name}/f": b"old", **({} if redis else {sidecar: token.encode()})})
        if redis:
            redis.cli("HSET", "{t}:ov:pathlock:scope:account:v2:tokens", path, token)
    listed = {path: (lock["kind"], lock["state"], lock["holders"]) for path, lock in site.locks("/local/v2").items()}
    assert listed == {
        "/local/v2/held": ("tree", "held", ["first", "second"]),
        "/local/v2/shrunk": ("exact", "held", ["first", "second"]),
        "/local/v2/expired": ("tree", "stale", ["first"]),
    }
    _, row, *holders = succeeds(*site.config, "locks", "/local/v2/held").splitlines()
    assert "job" in row.split() and [line.split() for line in holders] == [["holder", "first"], ["holder", "second"]]
    for command in (("write", "/local/v2/held/f", "new"), ("rm", "-r", "/local/v2/shrunk")):
        ragfs(*site.config, "--timeout", "1", *command, code=7)
    for name in ("shrunk", "expired"):
        succeeds(*site.config, "write", f"/local/v2/{name}/f", "new")
    assert {*site.locks("/local/v2")} == {"/local/v2/held", "/local/v2/shrunk"}


@pytest.mark.parametrize("provider", ["sqlite", "postgres"])
def test_the_command_only_reads_if_the_locks_are_in_a_database(provider, tmp_path):
    storage = make_tree(tmp_path / "viking", {"default/resources/d/f": b"old"})
    settings = {"storage": {"workspace": str(tmp_path), "agfs": {"pathlock": {"provider": provider}}}}
    (tmp_path / "ov.conf").write_text(json.dumps(settings))
    config, d = ("-c", tmp_path / "ov.conf"), "/local/default/resources/d"
    assert succeeds(*config, "cat", f"{d}/f") == "old"
    before = read_tree(storage)
    for command in (
        ("write", "--accept-stale-index", f"{d}/f", "new"),
        ("rm", "-r", "--accept-stale-index", d),
        ("mv", "--accept-stale-index", d, f"{d}2"),
        ("cp", f"{d}/f", f"{d}/g"),
        ("mkdir", f"{d}/sub"),
        ("import", make_tree(tmp_path / "source", {"new": b"new"}), d),
        ("locks",),
    ):
        refused = ragfs(*config, *command, code=None)
        assert refused.returncode != 0 and f"keeps its path locks in {provider}" in refused.stderr, refused
        assert "is read-only" not in refused.stderr
    assert read_tree(storage) == before


def test_an_unreachable_redis_is_an_error(stack, tmp_path, redis):
    site = Site(stack, tmp_path, "cache", redis)
    redis.kill()
    done = ragfs(*site.config, "locks", code=None)
    assert done.returncode != 0 and done.stdout == ""
