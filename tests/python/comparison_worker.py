"""The scenarios of comparison_test.py. Arguments: an empty directory, the scenario, OpenViking's package."""

import json
import os
import re
import sys
from pathlib import Path

from harness import stand_in
from harness.openviking_environment import RELEASE

ROOT, SCENARIO, PACKAGE = Path(sys.argv[1]), sys.argv[2], sys.argv[3]
stand_in.install(PACKAGE)
import ragfs_python  # noqa: E402
from ragfs_python import RAGFSBindingClient, _host, _lender, _plan  # noqa: E402

_host._IS_IMPORTER = True
REDIS = {"provider": "redis", "redis": {"endpoints": ["redis://127.0.0.1:1"]}}
NEW_REDIS = {"provider": "redis", "redis": {**REDIS["redis"], "tls_server_name": "cache.internal"}}


def install(change: str, version: str = "0.10.0") -> None:
    """Makes changed_module.py the bundled module."""
    os.environ["CHANGE"], sys.modules["openviking"].__version__ = change, version
    stand_in.pyagfs()._find_ragfs_so = lambda: Path(__file__).with_name("changed_module.py")
    sys.modules.pop(_lender._NAME, None)
    _plan._differences.cache_clear()


def plan_for(file: Path | None = None, **sections):
    arguments = _lender.Arguments(file and str(file), {"service_name": "s", **sections})
    return _plan.make_plan(RAGFSBindingClient, arguments, is_for_openviking=True)


def refusal(fstype: str = "localfs", parameters: dict | None = None, **sections) -> str:
    """Why RAGFS would fall back, or ""."""
    try:
        _plan.check_mount(plan_for(**sections), _lender.Mount(fstype, "/local", parameters or {}))
    except _plan.UnsupportedError as reason:
        return str(reason)
    return ""


def on_disk(**sections):
    client = RAGFSBindingClient(config={"service_name": "s", **sections})
    client.mount("localfs", "/local", {"local_dir": str(ROOT)})
    assert type(client) is RAGFSBindingClient, "it has fallen back"
    return client


def formats():
    for change, reason in {
        "compressed_envelope": "the format of encrypted files",
        "compressed_large_files": "the format of files on a disk",
        "compressed_logs": "the format of files on a disk",
        "required_header": "the format of files on a disk",
        "object_format": "the format of snapshots",
        "ref_format": "the format of snapshots",
        "index_format": "the format of snapshots",
        "restore_checks_first": "the steps of a restore",
    }.items():
        install(change)
        assert f"it does not know {reason}" in refusal(), (change, refusal())
    # The comparison of an unchanged module passes, whatever RAGFS_CONFIG says.
    install("")
    os.environ["RAGFS_CONFIG"] = str(ROOT / "missing.yaml")
    assert refusal() == "" and not plan_for().unknown, refusal()


def missing_members():
    for change, reason in {
        "no_git_show": "git_show",
        "other_mount_error": "the error of a write outside the mounts",
        "renamed_lock_key": "cannot borrow the path locks (the result of pathlock_acquire_batch has no lock_paths",
        "renamed_read_key": "cannot borrow the reads (the result of ls has no name",
    }.items():
        install(change)
        assert reason in refusal(), (change, refusal())
    install("no_refresh")
    assert refusal() == "" and "pathlock_refresh" in refusal(pathlock={"provider": "sqlite"})
    install("unused_methods_gone")
    assert refusal(pathlock={"provider": "sqlite"}) == ""
    install("shorter_ls")
    client = on_disk()
    client.mount("queuefs", "/queue", {"backend": "memory"})
    client.mkdir("/queue/q")
    assert [entry["name"] for entry in client.ls("/queue")] == ["q"]


def all_calls_are_compared():
    install("")
    called, call = set(), _lender.LenderClient.call

    def record(client, name, /, *arguments, **keywords):
        called.add(name)
        return call(client, name, *arguments, **keywords)

    _lender.LenderClient.call = record
    assert refusal() == "" and not plan_for().unknown, refusal()
    sources = "".join(file.read_text() for file in Path(ragfs_python.__file__).parent.glob("*.py"))
    # The package makes these calls only for the same call of OpenViking, or it can do without them.
    optional = {"append", "unmount", "mounts", "get_stats", "metrics", "pathlock_is_locked"}
    uncompared = set(re.findall(r'\.call\(\s*"(\w+)"', sources)) - called - optional
    assert not uncompared, f"add these calls to the comparison: {uncompared}"


def main_branch():
    install("main_branch")
    assert refusal() == "" and not plan_for().unknown, refusal()
    os.environ["RAGFS_TEST_BORROW"] = "locks"
    client = on_disk()
    client.mount("queuefs", "/queue", {"backend": "memory"})
    client.mkdir("/queue/q")
    client.write("/queue/q/enqueue", b"job")
    lease = client.pathlock_acquire_tree(None, "/local/a")
    client.create("/local/a/f", {"lease_ref": lease["lease_ref"]})
    client.pathlock_release(None, lease)
    client.append("/local/a/f", b"text")
    assert client.read("/queue/q/size") == b"1" and client.read("/local/a/f") == b"text"
    client.close()


def settings():
    install("")

    def cache(files: str = "", **instances):
        return {"enabled": bool(files), "runtime_enabled": True, "cachefs": {"instance": files}, "instances": instances}

    file = ROOT / "ov.conf"
    file.write_text(json.dumps({"storage": {"agfs": {"queuefs": {"backend": "cache", "instance": "jobs"}}}}))
    for changed, name in (
        (NEW_REDIS, "tls_server_name"),
        ({**REDIS, "region": "eu"}, "region"),
        ({"provider": "redis", "redis": {"mode": "proxy"}}, "mode"),
        ({"provider": "valkey", "valkey": {"url": "valkey://127.0.0.1:1"}}, "valkey"),
    ):
        reason = f"it does not know the setting {name} of the cache jobs"
        assert refusal(cache=cache("jobs", default=REDIS, jobs=changed)) == reason
        assert refusal("s3fs", file=file, cache=cache(default=REDIS, jobs=changed)) == reason  # the invalidation log
        assert refusal("s3fs", file=file, cache=cache(default=changed, jobs=REDIS)) == ""
        assert refusal("s3fs", cache={**cache(default=changed), "runtime_enabled": False}) == ""
        sections = {"cache": cache(default=REDIS, jobs=changed)}
        assert refusal(file=file, **sections) == ""
        known = plan_for(file, **sections).known_part({"service_name": "s", **sections})
        ragfs_python._native.Client(config=known).close()
        assert sections["cache"]["instances"]["jobs"] == changed, "the lender must get all settings"

    assert "git.backend=gcs" in refusal(git={"enabled": True, "backend": "gcs"})
    assert "git.local.fsync" in refusal(git={"enabled": True, "local": {"base_dir": "/d", "fsync": True}})
    assert "directory_marker_mode=file" in refusal("s3fs", {"directory_marker_mode": "file"})


def metrics_after_errors(client) -> tuple[dict, int]:
    """The counts of errors by operation and kind, and the number of bounds in a histogram."""
    (ROOT / "d").mkdir(exist_ok=True)
    for name, path in (
        ("read", "/local/missing"),
        ("read", "/local/missing"),
        ("ls", "/local/no"),
        ("mkdir", "/local/d"),
    ):
        try:
            getattr(client, name)(path)
        except Exception:
            continue
        raise AssertionError(f"{name}({path}) succeeded")
    metrics = [metric for metric in client.metrics() if metric["labels"].get("plugin") == "localfs"]
    errors = {
        (metric["labels"]["operation"], metric["labels"]["error_kind"]): metric["value"]
        for metric in metrics
        if metric["name"] == "ragfs_operation_errors_total" and metric["labels"]["operation"] != "stat"
    }
    (bounds,) = {len(metric["bucket_bounds"]) for metric in metrics if metric["type"] == "histogram"}
    return errors, bounds


def metrics():
    """With the lender of 0.5.2, the locks of the version 0.10.0 follow the oldest rules, but its metrics must not."""
    expected = {("read", "not_found"): 2, ("read_dir", "not_found"): 1, ("mkdir", "already_exists"): 1}
    for version, result in (("0.5.2", ({}, 11)), ("0.10.0", (expected, 33))):
        install("", version)
        assert (found := metrics_after_errors(on_disk())) == result, found
    if RELEASE >= (0, 5, 4):
        theirs = _lender.load().RAGFSBindingClient(config={"service_name": "s"})
        theirs.mount("localfs", "/local", {"local_dir": str(ROOT)})
        assert (found := metrics_after_errors(theirs)) == (expected, 33), found


globals()[SCENARIO]()
print("done")
