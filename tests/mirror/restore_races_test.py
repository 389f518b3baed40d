"""The mirror moves copies to the trash at a chosen request of a restore. A restore that exits with 0 is complete."""

import contextlib
import threading

import pytest

from harness.levels import full
from harness.mirrored import TIMEOUT_S, Directory, Prefix, command, files_of
from harness.restoring import through_proxy
from harness.s3_proxy import DENIED
from harness.support import wait_until

pytestmark = pytest.mark.integration

DOCS = {f"acme/docs/d{n % 3}/f{n}.md": b"text %d" % n for n in range(24)}
OTHER = {"acme/other": b"other"}
PRIVATE = min(DOCS)
UNLOCKED = {"account_id": "acme", "disable_auto_pathlock": "true"}


def is_listing(request) -> bool:
    """Whether it lists the current copies of `acme` or of `docs`. A lookup limits the number of keys."""
    prefix = request.query.get("prefix", "")
    is_current = prefix.endswith(("/acme/", "/acme/docs/")) and ".ragfs-trash" not in prefix
    return is_current and "max-keys" not in request.query


def is_download(request) -> bool:
    return request.method == "GET" and request.path.endswith(".md")


def is_copy_to_trash(request) -> bool:
    return request.method == "PUT" and ".ragfs-trash" in request.path and request.path.endswith(".md")


class Mirrored(contextlib.ExitStack):
    """A server with a backup in S3. Its requests wait while `is_held` accepts them, and fail if `is_denied` does."""

    def __init__(self, minio: str, link, start):
        super().__init__()
        self.minio, self.primary, self.backup = minio, Directory(), Prefix(minio, link)
        self.is_held = self.is_denied = lambda _request: False
        self.held, self._released = [], threading.Event()
        for name, data in (DOCS | OTHER).items():
            self.primary.put(name, data)
        (self.primary.path / PRIVATE).chmod(0o600)
        proxied = self.enter_context(through_proxy(self.backup, minio, self._respond))
        self.callback(self._released.set)
        self.server = start(self.primary, proxied, durability="none")
        self.server.wait_until_copied()

    def _respond(self, request, forward):
        if self.is_held(request):
            self.held.append(request)
            self._released.wait()
        return DENIED if self.is_denied(request) else forward(request)

    def remove(self, path: str = "acme/docs") -> None:
        self.server("rm", f"/local/{path}", True, UNLOCKED)

    def begin_removal(self) -> None:
        """Returns when the mirror has moved the first directory to the trash, and waits before the others."""
        self.is_held = lambda request: is_copy_to_trash(request) and "/d0/" not in request.path
        self.remove()
        assert wait_until(lambda: self.held and not self.backup.stored(lambda n: n.startswith("acme/docs/d0/")), 30)

    def finish(self) -> None:
        self._released.set()
        self.server.wait_until_copied()

    def restore(self, target, *arguments, before=None, run=None, code: int = 0) -> str:
        """Calls `run`, and lets the mirror finish, before the first request of the restore that `before` accepts."""
        lock, has_run = threading.Lock(), threading.Event()

        def respond(request, forward):
            with lock:
                if before and before(request) and not has_run.is_set():
                    if run:
                        run()
                    self.finish()
                    has_run.set()
            return forward(request)

        with through_proxy(self.backup, self.minio, respond) as proxied:
            output = command([target, proxied], "backup", "restore", *arguments, code=code)
        assert has_run.is_set() or not before
        return output


@pytest.fixture
def tree(minio, link, start):
    with Mirrored(minio, link, start) as opened:
        yield opened


def assert_has_docs(target: Directory) -> None:
    assert {name: data for name, data in files_of(target).items() if "/docs/" in name} == DOCS
    assert (target.path / PRIVATE).stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize(("before", "path"), [(is_listing, "/local/acme"), (is_download, "/local/acme/docs")])
def test_a_tree_is_restored_while_its_copies_move_to_the_trash(tree, before, path):
    tree.begin_removal()
    tree.restore(tree.primary, path, before=before)
    assert_has_docs(tree.primary)


@pytest.mark.parametrize("options", [[], full(["--trash-since", "2100-01-01"])])
@pytest.mark.parametrize("before", [is_listing, full(is_download)])
def test_older_trash_does_not_stand_in_for_a_copy_that_moves(tree, before, options):
    tree.primary.put(PRIVATE, b"older")
    for _ in range(2):  # each pass moves the other contents to the trash
        command([tree.primary, tree.backup], "backup", "verify", "--repair")
        tree.primary.put(PRIVATE, DOCS[PRIVATE])
    tree.restore(target := Directory(), "/local/acme/docs", *options, before=before, run=tree.remove)
    assert_has_docs(target)


def test_a_current_copy_is_followed_into_a_folder_that_is_too_old(tree):
    tree.begin_removal()
    tree.restore(target := Directory(), "/local/acme/docs", "--trash-since", "2100-01-01", before=is_listing)
    assert files_of(target) == {name: data for name, data in DOCS.items() if "/d0/" not in name}


@pytest.mark.parametrize("options", [[], full(["--trash-since", "2000-01-01"])])
def test_a_copy_has_its_mode_before_the_mirror_has_saved_it_for_the_trash(tree, options):
    tree.begin_removal()
    tree.restore(target := Directory(), "/local/acme/docs", *options)
    assert_has_docs(target)


def test_without_the_trash_a_vanished_copy_is_an_error(tree):
    output = tree.restore(target := Directory(), "/", "--no-trash", before=is_download, run=tree.remove, code=1)
    assert PRIVATE in output and files_of(target) == OTHER


@pytest.mark.full
def test_a_vanished_copy_that_is_not_in_the_trash_is_an_error(tree):
    output = tree.restore(Directory(), "/", before=is_download, run=lambda: tree.backup.delete(PRIVATE), code=1)
    assert f"{PRIVATE}: " in output and "is not in the trash" in output


def test_a_directory_that_a_file_replaces_is_reported(tree):
    def replace() -> None:
        tree.remove("acme/docs/d1")
        tree.server("store", "/local/acme/docs/d1", b"file")

    output = tree.restore(Directory(), "/local/acme/docs", before=is_listing, run=replace, code=1)
    assert "kept         /local/acme/docs/d1 (.ragfs-trash/" in output
    tree.restore(Directory(), "/local/acme/docs")  # the directory is now older trash


@pytest.mark.full
def test_a_new_top_directory_is_not_unrelated(tree):
    def lists_root(request) -> bool:
        return request.query.get("prefix") == f"{tree.backup.name}/" and "max-keys" not in request.query

    def rename() -> None:
        tree.server("mv", "/local/acme", "/local/renamed", UNLOCKED)

    # The walk is the first listing of the root after that of the trash.
    has_listed_trash = threading.Event()

    def before(request) -> bool:
        if ".ragfs-trash" in request.query.get("prefix", ""):
            has_listed_trash.set()
        return has_listed_trash.is_set() and lists_root(request)

    tree.restore(target := Directory(), "/", before=before, run=rename)
    assert files_of(target).items() >= (DOCS | OTHER).items()


@pytest.mark.full
def test_a_large_file_moves_between_two_of_its_parts(tree):
    data = bytes(range(256)) * 100_000
    tree.server("store", "/local/acme/docs/large", data)
    tree.server.wait_until_copied()

    def reads_later_part(request) -> bool:
        return request.path.endswith("/large") and not request.headers.get("range", "bytes=0-").startswith("bytes=0-")

    tree.restore(target := Directory(), "/local/acme/docs/large", before=reads_later_part, run=tree.remove)
    assert files_of(target) == {"acme/docs/large": data}


@pytest.mark.full
def test_a_retry_moves_a_copy_within_the_trash(tree):
    tree.is_denied = lambda request: request.method == "DELETE" and request.path.endswith(".md")
    tree.remove()
    tree.server.wait_for_problem("denied")
    # The retry removes the current copies, and then waits before it moves them from its first folder to a new one.
    tree.is_held = lambda request: ".ragfs-trash" in request.headers.get("x-amz-copy-source", "")
    tree.is_denied = lambda _request: False
    assert wait_until(lambda: len(tree.held) == len(DOCS), TIMEOUT_S)
    tree.restore(target := Directory(), "/local/acme/docs", before=is_download)
    assert_has_docs(target)
