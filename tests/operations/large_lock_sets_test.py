"""The processor time of each call on a lock set grows with the set, and not with its square."""

import time

import pytest

from harness.module_process import ModuleProcess

pytestmark = pytest.mark.integration

SMALL, LARGE = 200, 2000
MAX_GROWTH = 30  # between the 10 of linear and the 100 of quadratic growth


def hand_off(client, count: int, kind: str) -> dict:
    lease = getattr(client, f"pathlock_acquire_{kind}_batch")(
        {}, [f"/local/a/{count}/{number}" for number in range(count)]
    )
    handoff = client.pathlock_to_handoff({}, lease)
    client.pathlock_handoff({}, lease)
    return handoff


def adopt_and_release(client, handoff: dict) -> float:
    """Returns the processor time in seconds."""
    handoff["lock_paths"].reverse()
    start = time.thread_time()
    lease = client.pathlock_adopt({}, handoff)
    client.pathlock_release_selected({}, lease, handoff["lock_paths"][1:])
    seconds = time.thread_time() - start
    held = [client.pathlock_is_locked({}, lock["path"]) for lock in handoff["covered_paths"][-2:]]
    assert held == [False, True]
    client.pathlock_release({}, lease)
    return seconds


# Outside Redis, each tree lock would create a directory, which is slow.
@pytest.mark.parametrize(("provider", "kind"), [("memory", "exact"), ("filesystem", "exact"), ("cache", "tree")])
def test_adopting_a_lock_set_takes_linear_time(provider, kind, tmp_path, request):
    sections = {"pathlock": {"provider": provider}}
    if provider != "memory":
        sections["pathlock"]["lock_expire_secs"] = 3600  # no renewal competes with the adoption on a slow disk
    if provider == "cache":
        redis = request.getfixturevalue("redis")
        sections["cache"] = {"runtime_enabled": True, "provider": "redis", "redis": {"endpoints": [redis.url]}}
    mount = ("localfs", {"local_dir": str(tmp_path)})
    with ModuleProcess(*mount, sections=sections) as sender, ModuleProcess(*mount, sections=sections) as other:
        receiver = sender if provider == "memory" else other
        small, large = (receiver(adopt_and_release, sender(hand_off, count, kind)) for count in (SMALL, LARGE))
    print(f"{SMALL} locks: {small:.3f} s; {LARGE} locks: {large:.3f} s")
    assert large < MAX_GROWTH * max(small, 0.01)
    if provider == "cache":
        scans = redis.cli("INFO", "commandstats").partition("cmdstat_hgetall:calls=")[2].partition(",")[0]
        assert int(scans) < 20
