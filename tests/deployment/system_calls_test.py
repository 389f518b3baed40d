"""Optional system calls are missing or filtered. A real seccomp filter denies them."""

import json
import os

import pytest

from harness import sandbox
from harness.command import succeeds, try_ragfs
from harness.config import local_mount
from harness.deployed import config_file, errors, give_to_nobody, python_calls, read_files, server, write_files
from harness.support import BUILD, run

pytestmark = pytest.mark.integration

OPTIONAL_CALLS = [
    "openat2",
    "statx",
    "faccessat2",
    "RENAME_FLAGS",
    "linkat",
    "copy_file_range",
    "syncfs",
    "fallocate",
    "sync_file_range",
    "io_uring_setup",
    "membarrier",
    "memfd_create",
    "close_range",
    "pidfd_open",
]
both_errors = pytest.mark.parametrize("error", ["ENOSYS", "EPERM"])


def without_optional_calls(error: str) -> list[str]:
    return [f"{call}={error}" for call in OPTIONAL_CALLS]


@both_errors
def test_the_cli_needs_no_optional_call(tmp_path, error):
    data = tmp_path / "data"
    write_files(data, {"d/old": "old", "d/fixed": "fixed", **{f"many/{i}": "x" for i in range(20)}})
    (data / "d/fixed").chmod(0o444)
    (data / "link").symlink_to("d/../d")
    give_to_nobody(tmp_path)
    options = {"restrictions": ["nobody", *without_optional_calls(error)]}
    script = "\n".join(
        [
            "write /link/old new",
            "mkdir -p /a/b",
            "cp /d/old /a/b/c",
            "mv /a /e",
            "cp -r /many /more",
            "rm -r /many",
            "cat /e/b/c",
            "",
        ]
    )
    assert succeeds("--root", data, "shell", stdin=script, **options) == "new"
    assert read_files(data) == {
        "d/old": "new",
        "d/fixed": "fixed",
        "e/b/c": "new",
        **{f"more/{i}": "x" for i in range(20)},
    }
    assert "permission denied" in try_ragfs("--root", data, "write", "/d/fixed", "x", **options).stderr


@pytest.mark.parametrize("denied", [["RENAME_FLAGS=EPERM"], without_optional_calls("EPERM")], ids=["links", "nothing"])
def test_lock_files_stay_exclusive(tmp_path, denied):
    results, _ = python_calls(
        [
            ["mount", "localfs", "/l", {"local_dir": tmp_path}],
            ["write", "/l/f", "one"],
            ["write", "/l/f", "two"],
            ["create", "/l/f"],
            ["read", "/l/f"],
        ],
        denied,
    )
    assert [error["error"] for error in errors(results)] == ["AGFSAlreadyExistsError"]
    assert results[-1] == "two" and read_files(tmp_path) == {"f": "two"}


@pytest.mark.parametrize("error", ["ENOSYS", "EOPNOTSUPP", "EPERM"])
@pytest.mark.parametrize("calls", ["renameat renameat2", "renameat renameat2 linkat", "utimensat fchmod flistxattr"])
def test_plain_writes_need_no_rename_and_no_metadata(tmp_path, calls, error):
    results, _ = python_calls(
        [
            ["mount", "localfs", "/l", {"local_dir": tmp_path}],
            ["write", "/l/d/f", "a long one"],
            ["write", "/l/d/f", "two"],
            ["copy_within_mount", "/l/d/f", "/l/g"],
            ["read", "/l/g"],
        ],
        [f"{call}={error}" for call in calls.split()],
    )
    assert not errors(results) and results[-1] == "two"
    assert read_files(tmp_path) == {"d/f": "two", "g": "two"}


@both_errors
def test_links_stay_confined_without_openat2(error):
    def prepare(home):
        write_files(home, {"outside": "secret", "data/other/f": "secret", "data/acme/d/f": "own"})
        for name, target in {
            "up": "../other",
            "out": "../../outside",
            "absolute": home / "data/other",
            "back": "../acme/d",
            "inside": "d/../d",
            "proc": "/proc/self/cwd",
        }.items():
            (home / "data/acme" / name).symlink_to(target)
        (home / "tokens").write_text("tenant-token-0123456789 account=acme root=/local/acme\n")

    token = {"Authorization": "Bearer tenant-token-0123456789"}
    with server([f"openat2={error}"], server={"tokens_file": "tokens"}, before=prepare) as http:
        assert http.request("GET", "/api/v1/files?path=/local/acme/inside/f", headers=token)[::2] == (200, b"own")
        for path in ("up/f", "up/missing", "out", "absolute/f", "back/f", "proc/f"):
            for method in ("GET", "PUT"):
                status, _, _ = http.request(method, f"/api/v1/files?path=/local/acme/{path}", headers=token)
                assert status == 403, (method, path)
        assert (http.home / "outside").read_text() == "secret" and read_files(http.data / "other") == {"f": "secret"}


@both_errors
def test_the_symlink_tests_of_localfs_pass_without_openat2(error):
    output = run(
        [
            *sandbox.prefix(f"openat2={error}"),
            BUILD / "tests/backends_test",
            "--gtest_filter=LocalLinks.*:CaseA13LocalEscapes.*",
        ]
    )
    assert "[       OK ] CaseA13LocalEscapes" in output


def test_a_process_without_statx_is_seen_as_a_writer():
    with server(cache={"provider": "embedded"}) as http:
        assert http.request("PUT", "/api/v1/files?path=/local/f", b"one")[0] == 200
        second = try_ragfs("-c", http.config, "write", "/local/f", "two", restrictions=["statx=EPERM"])
        assert second.returncode == 0, second.stderr
        assert http.request("GET", "/api/v1/files?path=/local/f")[2] == b"two"


def test_missing_file_locks_are_reported(tmp_path):
    write_files(tmp_path, {"data/f": "old"})
    os.link(tmp_path / "data/f", tmp_path / "data/g")  # so that it is rewritten in place
    options = {"restrictions": ["OFD_LOCKS=EINVAL"]}
    config = config_file(
        tmp_path,
        mounts=[local_mount(tmp_path / "data", "/")],
        cache={"provider": "embedded"},
    )
    assert succeeds("-c", config, "shell", stdin="write /f new\ncat /g\n", **options) == "new"
    assert "every cache hit is revalidated" in succeeds("-c", config, "doctor", **options)
    results, _ = python_calls([["mount", "localfs", "/l", {"local_dir": tmp_path / "data"}]], **options)
    assert "set pathlock.provider to memory" in results[0]["message"]


@both_errors
def test_the_disk_tier_needs_no_optional_call(tmp_path, error):
    write_files(tmp_path, {"data/f": "content"})
    (tmp_path / "disk").mkdir()
    config = config_file(
        tmp_path,
        mounts=[local_mount(tmp_path / "data", "/")],
        cache={"provider": "embedded", "embedded": {"disk": {"directories": [tmp_path / "disk"]}}},
    )
    options = {"restrictions": [*without_optional_calls(error), "O_DIRECT=EINVAL"]}
    assert succeeds("-c", config, "cat", "/f", **options) == "content"
    output = succeeds("-c", config, "shell", stdin="cat /f\n--json cache stats\n", **options)
    metrics = json.loads(output.removeprefix("content"))["provider_metrics"]
    assert metrics["disk_hits_total"] > 0 and metrics["disk_direct_fallbacks_total"] > 0


def test_the_engine_host_needs_no_optional_call():
    output = run(
        [
            *sandbox.prefix(*(rule for rule in without_optional_calls("ENOSYS") if "fallocate" not in rule)),
            BUILD / "tests/contract_test",
            "--gtest_filter=EngineHost/ProviderValues.BinaryValuesRoundTrip*",
        ]
    )
    assert "[       OK ]" in output


@pytest.mark.parametrize("home", ["missing", "read-only"])
def test_the_state_directory_is_optional(tmp_path, redis, home):
    write_files(tmp_path, {"data/f": "old"})
    config = config_file(
        tmp_path,
        mounts=[local_mount(tmp_path / "data", "/")],
        cache={
            "provider": "redis",
            "namespace": "n",
            "operation_timeout_ms": 5000,
            "redis": {"endpoints": [redis.url]},
        },
    )
    give_to_nobody(tmp_path)
    (tmp_path / "home").mkdir()
    if home == "read-only":
        (tmp_path / "home/.local/state/ragfs/n").mkdir(parents=True)
    options = {"restrictions": ["nobody"], "env": {"HOME": str(tmp_path / "home"), "XDG_STATE_HOME": ""}}
    output = succeeds("-c", config, "shell", stdin="write /f new\ncat /f\n--json cache stats\n", **options)
    assert json.loads(output.removeprefix("new"))["counters"]["file_hit"] == 1
    succeeds("-c", config, "doctor", **options)
