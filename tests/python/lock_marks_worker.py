"""The scenarios of lock_marks_test.py. Arguments: an empty directory, OpenViking's package, MinIO, the provider."""

import itertools
import sys

from harness import stand_in
from harness.nodes import new_s3_tree
from harness.s3_deployed import send
from harness.s3_proxy import Request, S3Proxy
from harness.support import wait_until

PACKAGE, MINIO, PROVIDER = sys.argv[2:5]
stand_in.install(PACKAGE)
import ragfs_python  # noqa: E402

NUMBERS = itertools.count()


class Session:
    """A directory like that of an OpenViking session, whose `history` is cached."""

    def __init__(self):
        self.path = f"/local/s{next(NUMBERS):04}"
        self.history = f"{self.path}/history"
        self.change_outside("PUT", "history/archive/f")
        self.change_outside("PUT", "messages")
        client.cache_invalidate(self.path)
        assert names(self.path) == ["history", "messages"]
        assert names(self.history) == ["archive"] and names(f"{self.history}/archive") == ["f"]

    def change_outside(self, method: str, file: str) -> None:
        key = f"/tree/{parameters['prefix']}{self.path.removeprefix('/local')}/{file}"
        assert send(MINIO, Request(method, key, {}, {}, b""))[0] in (200, 204)

    def add_archive_outside(self) -> None:
        self.change_outside("PUT", "history/outside/f")

    def shows_outside_archive(self) -> bool:
        return names(self.history) == ["archive", "outside"]

    def lists_history_without_requests(self) -> bool:
        first = len(proxy.requests)
        assert names(self.history) == ["archive"]
        return all(".ragfs-s3" in request.path for request in proxy.requests[first:])


def names(path: str) -> list[str] | None:
    try:
        return sorted(entry["name"] for entry in client.ls(path))
    except Exception as error:
        assert type(error).__name__ == "AGFSNotFoundError", error
        return None


def acquire(*paths: str, kind="tree", owner=None) -> dict:
    return client.pathlock_acquire_batch(None, [{"path": path, "kind": kind} for path in paths], 0.0, owner)


def release(lease: dict) -> None:
    client.pathlock_release(None, lease)


def hand_off(lease: dict) -> dict:
    handoff = client.pathlock_to_handoff(None, lease)
    client.pathlock_handoff(None, lease)
    return handoff


def message_keeps_history_cached() -> bool:
    session = Session()
    lease = acquire(session.path, kind="exact")
    client.write(f"{session.path}/messages", client.read(f"{session.path}/messages") + b"message")
    release(lease)
    return session.lists_history_without_requests()


def adopted_lock_keeps_history_cached() -> bool:
    session = Session()
    release(client.pathlock_adopt(None, hand_off(acquire(session.path))))
    return session.lists_history_without_requests()


def partial_release_ends_only_its_mark() -> bool:
    first, second = Session(), Session()
    lease = acquire(first.path, second.path)
    (lock_path,) = (path for path in lease["lock_paths"] if first.path.removeprefix("/local/") in path)
    second.add_archive_outside()
    client.pathlock_release_selected(None, lease, [lock_path])
    is_cached = first.lists_history_without_requests()
    assert second.shows_outside_archive()
    release(lease)
    return is_cached


def changes_that_the_holder_has_seen_stay_visible() -> None:
    session = Session()
    session.change_outside("DELETE", "history/archive/f")
    session.add_archive_outside()
    lease = acquire(session.path)
    assert names(session.history) == ["outside"]
    release(lease)
    assert names(session.history) == ["outside"] and names(f"{session.history}/archive") is None


def release_keeps_the_mark_of_an_overlapping_lock() -> None:
    for inner_path, ends_outer in itertools.product(("", "/history"), (False, True)):
        session = Session()
        session.add_archive_outside()
        outer = acquire(session.path)
        inner = acquire(session.path + inner_path, owner=outer)
        release(outer if ends_outer else inner)
        assert session.shows_outside_archive(), (inner_path, ends_outer)
        release(inner if ends_outer else outer)


def adopter_sees_changes_from_before_the_adoption() -> None:
    session = Session()
    lease = acquire(session.path)
    assert names(session.history) == ["archive"]
    handoff = hand_off(lease)
    session.add_archive_outside()
    adopted = client.pathlock_adopt(None, handoff)
    assert session.shows_outside_archive()
    release(adopted)


def release_keeps_an_earlier_commit() -> None:
    session = Session()
    client.rm(session.history, True)
    release(acquire(session.history))
    assert names(f"{session.history}/archive") is None


with S3Proxy(MINIO) as proxy:
    plugin, parameters = new_s3_tree(proxy.url)
    client = ragfs_python.RAGFSBindingClient(config={"service_name": "s", "pathlock": {"provider": PROVIDER}})
    client.mount(plugin, "/local", parameters)
    # These are repeated, because a lease of the log can lapse on a busy machine, which costs a listing.
    for scenario in (
        message_keeps_history_cached,
        adopted_lock_keeps_history_cached,
        partial_release_ends_only_its_mark,
    ):
        assert wait_until(scenario), scenario.__name__
    changes_that_the_holder_has_seen_stay_visible()
    release_keeps_the_mark_of_an_overlapping_lock()
    adopter_sees_changes_from_before_the_adoption()
    release_keeps_an_earlier_commit()
    client.close()
print("done")
