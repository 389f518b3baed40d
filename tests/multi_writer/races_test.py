"""Renames, removals, appends and conditional writes of one file, with replies that are lost or turned into errors."""

import contextlib
import random
import socket
from collections import Counter

import pytest

from harness.hosts import Host, Link
from harness.s3_deployed import send, use_keys
from harness.s3_proxy import endpoint
from harness.server import Server
from harness.support import FULL, stress_seed
from races import FIRST, Call, is_linearizable, race

ROUNDS = 24
FIXED_SEED = 6  # With it, PostgreSQL loses about 7 replies and applies about 60 calls, which leaves room for chance.


class Faults:
    """Selects a third of the replies while it is enabled."""

    def __init__(self):
        self.is_enabled, self.count = False, 0
        self.random = random.Random()  # run_races() sets the seed

    def enable(self, is_enabled: bool) -> None:
        self.is_enabled = is_enabled

    def strikes(self) -> bool:
        strikes = self.is_enabled and self.random.random() < 1 / 3
        self.count += strikes
        return strikes


def run_races(servers: list[Server], faults: Faults | None, seed: int, rounds: int) -> Counter:
    """The oracle checks each round. Returns how many calls had each result."""
    root = f"/tree/{seed}-{rounds}"
    assert servers[0].request("POST", f"/api/v1/directories?path={root}")[0] < 300
    if faults:
        faults.count = 0
        faults.random.seed(seed)
    totals = race(servers, root, rounds, seed, (faults or Faults()).enable)
    results = Counter(result for _, result in totals.elements())
    print(f"seed {seed}:", dict(results), faults and f"{faults.count} faults")
    assert faults is None or faults.count > 0
    return results


def check_races(stack, mount: dict, faults: Faults | None = None, redis=None) -> None:
    """With `redis`, each server has its own host."""
    options = {
        "mounts": [{"path": "/tree", **mount}],
        "cache": {"coordination": {"redis": {"endpoints": [redis.url]}}} if redis else {},
    }
    servers = [
        stack.enter_context(stack.enter_context(Host()).call(Server, **options) if redis else Server(**options))
        for _ in range(3)
    ]
    assert all(server.url for server in servers), servers[0].start_error
    results = run_races(servers, faults, FIXED_SEED, ROUNDS)
    assert results["applied"] > 3 * (results["failed"] + results["unknown"])
    # The seed decides how many faults there are, so any other seed checks only the oracle.
    if (seed := stress_seed(FIXED_SEED)) != FIXED_SEED or FULL:
        run_races(servers, faults, seed, 1_000 if FULL else ROUNDS)


def test_the_oracle_rejects_lost_and_repeated_writes():
    def accepts(final: dict, *calls: str) -> bool:
        return is_linearizable({"f": FIRST}, [Call(*call.split()) for call in calls], final)

    assert accepts({"g": FIRST + "a"}, "append a applied", "rename g applied")
    assert not accepts({"g": FIRST}, "append a applied", "rename g applied")
    assert not accepts({"f": FIRST + "aa"}, "append a unknown")
    assert not accepts({"f": FIRST + "a"}, "append a failed")
    assert not accepts({}, "write_if a applied", "remove_if b applied")


@pytest.mark.seeded
def test_local_directory(stack, tmp_path):
    check_races(stack, {"type": "localfs", "local_dir": str(tmp_path), "durability": "none"})


@pytest.mark.integration
@pytest.mark.parametrize(
    "hosts, ignored",
    [
        pytest.param("one_host", "", id="one_host", marks=pytest.mark.full),
        pytest.param("redis", "", id="redis", marks=pytest.mark.full),
        pytest.param("one_host", "if-", id="one_host_without_conditions", marks=pytest.mark.full),
        pytest.param("redis", "if-", id="redis_without_conditions", marks=pytest.mark.full),
    ],
)
def test_minio(minio, redis, monkeypatch, stack, hosts, ignored):
    use_keys(monkeypatch)
    faults = Faults()
    replies = [None, (500, {}, b""), (503, {}, b"<Error><Code>SlowDown</Code></Error>"), (504, {}, b""), (200, {}, b"")]

    def store(request):
        request.headers = {name: value for name, value in request.headers.items() if name[:3] != ignored}
        response = send(minio, request)
        is_change = request.method not in ("GET", "HEAD") and ".ragfs-s3-" not in request.path
        return faults.random.choice(replies) if is_change and faults.strikes() else response

    mount = {"type": "s3fs", "s3": {"bucket": "tree", "endpoint": stack.enter_context(endpoint(store))}}
    check_races(stack, mount, faults, redis if hosts == "redis" else None)


@pytest.mark.integration
def test_postgresql(postgresql, stack):
    faults = Faults()

    class LosesCommitReplies(Link):
        def _relay(self, direction, source, target):
            with contextlib.suppress(OSError):
                while data := source.recv(65536):
                    if direction == "replies" and b"COMMIT\0" in data and faults.strikes():
                        break
                    target.sendall(data)
            with contextlib.suppress(OSError):
                target.shutdown(socket.SHUT_RDWR)

    link = stack.enter_context(LosesCommitReplies(postgresql["port"]))
    check_races(stack, {"type": "sqlfs", "sql": {**postgresql, "port": link.port}}, faults)
