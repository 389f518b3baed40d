"""An operator's command waits for an outage of the backup while it reads. A change of the backup does not wait."""

import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.mirrored import Directory, Prefix, command, files_of
from harness.restoring import through_proxy
from harness.s3_faults import error_reply

pytestmark = pytest.mark.integration

FILES = {f"acme/d{n % 3}/f{n}.md": b"text %d" % n for n in range(60)}
UNAVAILABLE = 5  # the exit code


class Outage:
    """Fails all requests for 5 s, from the first request for a copy on."""

    def __init__(self):
        self.fired, self._end_s = 0, None

    def __call__(self, request, forward):
        if self._end_s is None and request.path.endswith(".md"):
            self._end_s = time.monotonic() + 5
        if self._end_s is None or time.monotonic() > self._end_s:
            return forward(request)
        self.fired += 1
        return error_reply(502, "BadGateway")


class Overload:
    """Answers 503 beyond ten concurrent requests, without the code SlowDown."""

    def __init__(self):
        self.fired, self._slots = 0, threading.Semaphore(10)

    def __call__(self, request, forward):
        if not self._slots.acquire(blocking=False):
            self.fired += 1
            return error_reply(503, "ServiceUnavailable")
        try:
            time.sleep(1 if request.path.endswith(".md") and self.fired < 100 else 0)
            return forward(request)
        finally:
            self._slots.release()


def filled(files: dict) -> Directory:
    directory = Directory()
    for name, data in files.items():
        directory.put(name, data)
    return directory


@pytest.mark.full
def test_commands_that_read_a_backup_outlast_its_faults(minio, link):
    def run(name: str, fault) -> None:
        primary, backup = filled(FILES), Prefix(minio, link)
        command([primary, backup], "backup", "verify", "--repair")
        backup.delete(".ragfs-mirror.digests")  # so that take-over reads the copies too
        tree = {"restore": Directory(), "verify": primary, "take-over": filled(FILES)}[name]
        with through_proxy(backup, minio, fault) as proxied:
            command([tree, proxied], "backup", name, *(["/"] if name == "restore" else []))
        assert fault.fired > 0 and files_of(tree) == FILES, (name, fault)

    cases = [(name, fault()) for name in ("restore", "verify", "take-over") for fault in (Outage, Overload)]
    with ThreadPoolExecutor(len(cases)) as threads:  # each case mostly waits
        list(threads.map(run, *zip(*cases, strict=True)))


def test_a_repair_does_not_wait_to_write(minio, link):
    uploads = []

    def refuse_uploads(request, forward):
        if request.method != "PUT" or not request.path.endswith(".md"):
            return forward(request)
        uploads.append(request)
        return error_reply(502, "BadGateway")

    with through_proxy(Prefix(minio, link), minio, refuse_uploads) as backup:
        command([filled({"acme/f.md": b"text"}), backup], "backup", "verify", "--repair", code=UNAVAILABLE)
    assert 0 < len(uploads) < 20  # a minute of retries would be over a hundred


def test_an_outage_at_the_start_of_a_restore_does_not_leave_the_hold(minio, link):
    """The store returns between the command's first two lookups of the backup."""
    primary, backup, numbers = filled(FILES | {"other/f.md": b"text"}), Prefix(minio, link), itertools.count()
    command([primary, backup], "backup", "verify", "--repair")
    primary.delete_tree("acme")
    assert "has lost 60" in command([primary, backup], "backup", "verify", "--repair", code=None)

    def fail_at_first(request, forward):
        return error_reply(502, "BadGateway") if next(numbers) < 6 else forward(request)

    with through_proxy(backup, minio, fail_at_first) as proxied:
        command([primary, proxied], "backup", "restore", "/", "--no-trash", code=UNAVAILABLE)
        command([primary, proxied], "backup", "restore", "/", "--no-trash")
    command([primary, backup], "backup", "verify")
