"""The results that OpenViking has added since 0.5.2, with expected values. The oracle ignores their keys."""

import os
import time

import pytest

from harness.file_changes import s3_mount
from harness.module_process import ModuleProcess
from harness.s3_faults import error_reply
from harness.s3_proxy import S3Proxy
from harness.shared_minio import minio  # noqa: F401

FROM_OPENVIKING = {"cache": {"enabled": False, "runtime_enabled": False}}
ENCRYPTED = {"encryption": {"root_key": b"k" * 32, "provider_type": 1}}
REFRESH = {"refresh": "true"}
TEXT = b"one needle\ntwo\nthree needle\n"


@pytest.fixture
def local(tmp_path):
    with ModuleProcess("localfs", {"local_dir": str(tmp_path)}) as client:
        yield client


@pytest.fixture(params=["local", "encrypted", "sqlite", pytest.param("s3", marks=pytest.mark.integration)])
def client(request, tmp_path):
    if request.param == "s3":
        mount = "s3fs", s3_mount(request.getfixturevalue("minio"))
    elif request.param == "sqlite":
        mount = "sqlfs", {"db_path": str(tmp_path / "files.db")}
    else:
        mount = "localfs", {"local_dir": str(tmp_path)}
    with ModuleProcess(*mount, sections=ENCRYPTED if request.param == "encrypted" else {}) as opened:
        yield opened


def with_keywords(client, method: str, arguments: tuple, keywords: dict):
    return getattr(client, method)(*arguments, **keywords)


def call(client: ModuleProcess, method: str, *arguments, **keywords):
    return client(with_keywords, method, arguments, keywords)


def names(entries: list) -> list:
    return [entry.get("rel_path") or entry["name"] for entry in entries]


def test_timestamp_version_is_the_time_in_milliseconds(tmp_path):
    times = {"a": 1_700_000_000_123_999_999, "b": 1_700_000_000_124_000_000, "c": 1_700_000_001_000_000_000, "d": -5}
    (tmp_path / "d").mkdir()
    for name, mtime_ns in times.items():
        (tmp_path / "d" / name).touch()
        os.utime(tmp_path / "d" / name, ns=(mtime_ns, mtime_ns))
    expected = [1_700_000_000_123, 1_700_000_000_124, 1_700_000_001_000, 0]
    paths = [f"/local/d/{name}" for name in times]
    with ModuleProcess("localfs", {"local_dir": str(tmp_path)}) as client:
        for _ in ("from the disk", "from the cache"):
            for infos in (
                [client("stat", path) for path in paths],
                [client("stat", path, REFRESH) for path in paths],
                client("stat_many", paths),
                client("ls", "/local/d"),
                [entry["info"] for entry in client("tree_directory", "/local/d")],
            ):
                assert [info["timestamp_version"] for info in infos] == expected


def versions_of_quick_writes(client) -> list[int]:
    versions = []
    for number in range(3):
        client.write("/local/d/f", b"%d" % number)
        versions.append(client.stat("/local/d/f", REFRESH)["timestamp_version"])
        assert client.stat("/local/d/f")["timestamp_version"] == versions[-1]
        assert client.ls("/local/d")[0]["timestamp_version"] == versions[-1]
    return versions


def test_a_write_after_a_refreshed_stat_changes_the_version(client):
    versions = client(versions_of_quick_writes)
    assert versions == sorted(set(versions))
    assert abs(versions[-1] / 1000 - time.time()) < 600


def test_the_cleanup_marker_is_stored_but_not_listed(client):
    client("write", "/local/d/f", TEXT)
    client("write", "/local/d/.scan.ovttl", TEXT)
    for _ in ("from the storage", "from the cache"):
        assert client("read", "/local/d/.scan.ovttl") == TEXT
        assert names(call(client, "ls", "/local/d", limit=1)) == ["f"]
        assert names(client("tree_directory", "/local/d", True, 1)) == ["f"]
        assert names(client("glob_directory", "/local/d", "*", True)["entries"]) == ["f"]
        assert names(client("list_with_abstracts", "/local/d", 1, None, True)) == ["f"]
        assert {match["file"] for match in client("grep", "/local/d", "needle", True)["matches"]} == {"f"}


def test_grep_reports_sizes_and_files_with_matches(client):
    large = b"needle\n" + b"no match\n" * 480_000  # grep reads it in two parts
    client("write", "/local/d/large", large)
    client("write", "/local/d/small", TEXT)
    rows = [("large", len(large), 1, "needle"), ("small", len(TEXT), 1, "one needle")]
    first = [dict(zip(("file", "size", "line", "content"), row, strict=True)) for row in rows]
    found = call(client, "grep", "/local/d", "needle", True, max_threads=1)
    assert found == {"count": 3, "matches": [*first, first[1] | {"line": 3, "content": "three needle"}]}
    found = call(client, "grep", "/local/d", "needle", True, files_with_matches=True, after_context=1)
    assert found == {"count": 2, "matches": first}
    found = call(client, "grep", "/local/d/large", "needle", node_limit=1)
    assert found["matches"] == [first[0] | {"file": "."}]


def test_a_search_on_several_threads_has_the_same_results(tmp_path):
    for number in range(400):
        (tmp_path / f"{number:03}").write_bytes(TEXT + b"x" * number)
    with ModuleProcess("localfs", {"local_dir": str(tmp_path)}) as client:
        found = call(client, "grep", "/local", "needle", True, files_with_matches=True)["matches"]
        named = call(client, "grep_files", [f"/local/{n:03}" for n in range(400)], "needle", files_with_matches=True)
    assert [match["size"] - len(TEXT) for match in found] == list(range(400))
    assert [match["size"] - len(TEXT) for match in named["matches"]] == list(range(400))


def test_grep_files(client):
    for name in ("b", "a", ".hidden", "sub/c", ".scan.ovttl"):
        client("write", f"/local/d/{name}", TEXT)
    client("mount", "memfs", "/mem", {})
    client("write", "/mem/m", TEXT)
    below = ["b", "missing", "sub", ".scan.ovttl", "b/x", ".hidden", "b", "a"]
    paths = [f"/local/d/{name}" for name in below] + ["/mem/m", "/local/d/missing"]

    def search(**keywords) -> tuple:
        found = call(client, "grep_files", paths, "NEEDLE", case_insensitive=True, **keywords)
        assert found["count"] == len(found["matches"])
        return [match["file"].rpartition("/")[2] for match in found["matches"]], found["files_scanned"]

    assert search(files_with_matches=True) == (["b", ".hidden", "b", "a", "m"], 9)
    assert search(node_limit=3) == (["b", "b", ".hidden"], 5)
    assert search(node_limit=0) == ([], 0)
    context = {"before_context": [{"line": 1, "content": "one needle"}]}
    match = {"file": "/local/d/a", "size": len(TEXT), "line": 2, "content": "two", **context}
    found = call(client, "grep_files", ["/local/d/a"], "two", before_context=1)
    assert found == {"matches": [match], "count": 1, "files_scanned": 1}
    with pytest.raises(RuntimeError, match="AGFSInvalidOperationError: invalid operation: Invalid regex pattern:"):
        client("grep_files", [], "(")
    with pytest.raises(RuntimeError, match="AGFSMountPointNotFoundError"):
        client("grep_files", ["/nowhere/f"], "needle")


def test_grep_files_reports_a_file_that_cannot_be_decrypted(tmp_path):
    with ModuleProcess("localfs", {"local_dir": str(tmp_path)}, sections=ENCRYPTED) as client:
        client("write", "/local/d/good", TEXT)
        (tmp_path / "d/bad").write_bytes((tmp_path / "d/good").read_bytes()[:-1])
        found = client("grep_files", ["/local/d/bad", "/local/d/good"], "two")
    assert (found["count"], found["files_scanned"], found["skipped"]) == (1, 2, ["/local/d/bad"])


def test_append(client):
    client("write", "/local/a/user/u/f", b"one")
    assert client("read", "/local/a/user/u/f") == b"one"
    assert client("append", "/local/a/user/u/f", b" two") == "Appended 4 bytes"
    assert client("read", "/local/a/user/u/f") == b"one two"
    for missing in ("/local/a/missing", "/local/a/gone/f"):
        with pytest.raises(RuntimeError, match="AGFSNotFoundError"):
            client("append", missing, b"x")
    assert names(client("ls", "/local/a")) == ["user"]
    with pytest.raises(RuntimeError, match="AGFSNotSupportedError"):
        client("append", "/local/a/user/u/GLOBAL_POLICY.md", b"x")

    lease = client("pathlock_acquire_exact", {}, "/local/a/user/u/f")
    with pytest.raises(RuntimeError, match="LockAcquisitionError"):
        client("append", "/local/a/user/u/f", b" refused")
    client("append", "/local/a/user/u/f", b" three", {"lease_ref": lease["lease_ref"]})
    assert client("read", "/local/a/user/u/f") == b"one two three"


def test_listings_describe_the_targets_of_links(tmp_path):
    root = tmp_path / "root"
    (root / "d/sub").mkdir(parents=True)
    (root / "d/file").write_bytes(TEXT)
    (tmp_path / "secret").write_bytes(b"x" * 1000)
    for name, target in {"broken": "gone", "link": "file", "to-sub": "sub", "outside": "../../secret"}.items():
        (root / "d" / name).symlink_to(target)
    with ModuleProcess("localfs", {"local_dir": str(root)}) as client:
        for _ in ("from the disk", "from the cache"):
            listed = {entry["name"]: entry for entry in client("ls", "/local/d")}
            assert list(listed) == ["sub", "to-sub", "file", "link", "outside"]
            assert listed["link"] == listed["file"] | {"name": "link"}
            assert listed["to-sub"] == listed["sub"] | {"name": "to-sub"}
            assert listed["outside"]["size"] == len("../../secret")
            assert {entry["rel_path"]: entry["info"] for entry in client("tree_directory", "/local/d")} == listed


def test_listing_below_a_file(local):
    local("write", "/local/d/f", TEXT)
    for _ in ("from the disk", "from the cache"):
        for method in ("ls", "tree_directory"):
            for path, error in (("f/x", "NotADirectory"), ("f/x/y", "NotADirectory"), ("missing/x", "NotFound")):
                with pytest.raises(RuntimeError, match=f"AGFS{error}Error"):
                    local(method, f"/local/d/{path}")
        local("ls", "/local/d")


@pytest.mark.parametrize("obeys, expected", [(True, ["kept"]), (False, ["ignored", "kept"])])
def test_grep_respect_ignore_files(tmp_path, obeys, expected):
    for name in ("ignored", "kept", ".hidden"):
        (tmp_path / name).write_bytes(b"needle")
    (tmp_path / ".gitignore").write_text("ignored\n")
    with ModuleProcess("localfs", {"local_dir": str(tmp_path), "grep_respect_ignore_files": obeys}) as client:
        assert [match["file"] for match in client("grep", "/local", "needle", True)["matches"]] == expected


@pytest.mark.integration
def test_openviking_on_s3(minio):
    parameters = s3_mount(minio) | {"cache_enabled": False}
    with (
        ModuleProcess("s3fs", parameters, sections=FROM_OPENVIKING) as server,
        ModuleProcess("s3fs", parameters) as program,
    ):
        assert server("cache_stats")["configured"] and not program("cache_stats")["configured"]
        server("ensure_parent_dirs", "/local/a/temp/job")
        server("mkdir", "/local/a/temp/job")
        assert names(server("ls", "/local/a/temp")) == ["job"]
        server("rm", "/local/a/temp/job", True)
        for _ in ("from the store", "from the cache"):
            assert server("ls", "/local/a/temp") == server("tree_directory", "/local/a/temp") == []
            assert server("glob_directory", "/local/a/temp", "*")["entries"] == []
        with pytest.raises(RuntimeError, match="AGFSNotFoundError"):
            program("ls", "/local/a/missing")


@pytest.mark.integration
@pytest.mark.parametrize(
    "status, code, error",
    [
        (400, "XMinioAdminBucketQuotaExceeded", "ResourceExhausted"),
        (403, "QuotaExceeded", "ResourceExhausted"),
        (503, "SlowDown", "Network"),
        (403, "AccessDenied", "Internal"),
    ],
)
def test_classes_of_s3_errors(minio, status, code, error):
    def refuse(request, forward):
        return error_reply(status, code) if request.body == b"refused" else forward(request)

    with (
        S3Proxy(minio, refuse) as proxy,
        ModuleProcess("s3fs", s3_mount(proxy.url) | {"attempts": 1}) as client,
        pytest.raises(RuntimeError, match=f"AGFS{error}Error"),
    ):
        client("write", "/local/f", b"refused")
