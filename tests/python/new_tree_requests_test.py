"""Parallel writes into new directories of S3, as in the creation of an OpenViking account, repeat no check."""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.module_process import ModuleProcess
from harness.nodes import new_s3_tree
from harness.s3_proxy import S3Proxy
from harness.shared_minio import minio  # noqa: F401 (a fixture)

pytestmark = pytest.mark.integration

ANCESTORS = ["account", "account/system", "account/system/compile", "account/system/compile/skills"]
FILES = [f"{ANCESTORS[-1]}/skill{skill}/references/{number}.md" for skill in range(4) for number in range(4)]
UNLOCKED = {"disable_auto_pathlock": "true"}  # OpenViking holds the lock of the whole account


def write_unlocked(client, file: str) -> None:
    client.write(f"/local/{file}", file.encode(), ctx=UNLOCKED)


def write_missing_files(client) -> None:
    for file in FILES:
        with pytest.raises(Exception, match="not found|no such"):
            client.read(f"/local/{file}")
    with ThreadPoolExecutor(4) as threads:
        list(threads.map(lambda file: write_unlocked(client, file), FILES))


def test_known_ancestors_and_missing_files_are_not_checked(minio):
    listed = []

    def record_listing(request, forward):
        listed.append(request.query.get("prefix", ""))
        return forward(request)

    with S3Proxy(minio, record_listing) as proxy:
        plugin, parameters = new_s3_tree(proxy.url)
        with ModuleProcess(plugin, parameters) as client:
            for directory in ANCESTORS:
                client("mkdir", f"/local/{directory}")
            proxy.requests.clear()
            client(write_missing_files)
            prefix = f"/tree/{parameters['prefix']}/"
            sent = Counter((method, path.removeprefix(prefix)) for method, path, _ in list(proxy.requests))
            assert [directory for directory in ANCESTORS if sent["GET", directory]] == []
            assert {(sent["GET", file], sent["PUT", file]) for file in FILES} == {(1, 1)}
            assert [prefix for prefix in listed if prefix.endswith(".md/")] == []
            assert [client("read", f"/local/{file}").decode() for file in FILES] == FILES


def test_a_file_cannot_replace_a_directory_that_appeared_after_its_read(minio):
    tree = new_s3_tree(minio)
    with ModuleProcess(*tree) as client, ModuleProcess(*tree) as other:
        client("mkdir", "/local/new")
        with pytest.raises(RuntimeError, match="NotFound"):
            client("read", "/local/new/a/name")
        other("write", "/local/new/a/name/file", b"kept")
        with pytest.raises(RuntimeError, match="directory"):
            client(write_unlocked, "new/a/name")
        assert client("read", "/local/new/a/name/file") == b"kept"
