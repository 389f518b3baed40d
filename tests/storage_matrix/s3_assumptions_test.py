"""A proxy in front of MinIO breaks each assumption of s3fs in turn. The result is correct, or a clear error."""

import pytest

from harness.command import try_ragfs
from harness.config import agfs_config, config_text
from harness.git_checks import MAIN, scenario
from harness.levels import full
from harness.s3_deployed import objects_below
from harness.s3_deviations import (
    BY_TIME,
    CONDITIONS,
    LISTINGS,
    OBJECTS,
    READ_ONLY,
    Pages,
    answers,
    both,
    deviating,
    edits_header,
    enforces_delete_condition,
    ignores,
    refuses_quotes,
    reports_error_with_200,
)
from harness.s3_proxy import DENIED, Request
from harness.s3_stores import running_store
from harness.s3_workloads import (
    check_locks,
    check_mirror,
    check_random_operations,
    check_walks,
    command,
    exported,
    new_prefix,
    serve,
)
from harness.support import FULL, rounds_until, stress_seed

pytestmark = pytest.mark.integration

DEVIATIONS = {**CONDITIONS, **LISTINGS, **OBJECTS}
AFFECT_UPLOADS = {
    *CONDITIONS,
    "checksum_needed",
    "weak_etags",
    "etags_not_md5",
    "etags_in_upper_case",
    "upload_reply_renamed",
    "multipart_rejected",
}
# In the order of writing, the first page is sorted, although it completes no directory.
WALKED = [f"{directory}/{name}.md" for name in ("1", "é 2") for directory in ("a-b", "a", "b/c", *"cdefg")]
READERS = {**LISTINGS, "read_only": both(READ_ONLY, Pages()), "read_only_order_by_time": both(READ_ONLY, BY_TIME)}

DIAGNOSES = {
    "ceph": "enforced: If-None-Match on PUT, If-Match on PUT (ETag without quotes), conditions on multipart uploads;",
    "quotes_refused": "multipart uploads (ETag without quotes), If-Match on DELETE (ETag without quotes);",
    "quotes_needed": "If-Match on PUT, conditions on multipart uploads, If-Match on DELETE;",
    "conditions_always_false": "enforced: none; rejected even if true: If-None-Match on PUT, If-Match on PUT,",
    "conditions_invalid": "rejected even if true: If-None-Match on PUT, If-Match on PUT,",
    "conditions_ignored": "enforced: none; ignored: If-None-Match on PUT, If-Match on PUT,",
}

# Deviations that leave no safe method, each with a command and its error.
REFUSALS = {
    "prefix_ignored": (ignores("prefix"), "rm -r /a", "a key without this prefix"),
    "token_ignored": (both(ignores("continuation-token"), Pages()), "tree", "repeated a continuation token"),
    "etags_missing": (edits_header("etag", lambda _: None, ["GET", "HEAD"]), "write --append /a/1.md y", "no ETag"),
    "copy_fails_with_200": (
        reports_error_with_200(lambda request: "x-amz-copy-source" in request.headers),
        "mv /a/1.md /moved",
        "InternalError",
    ),
    "batch_fails_with_200": (
        reports_error_with_200(lambda request: "delete" in request.query),
        "rm -r /a",
        "InternalError",
    ),
}


@pytest.fixture(scope="module")
def store():
    with running_store("minio") as running:
        yield running


@pytest.fixture
def filled(store) -> str:
    """A prefix with the files WALKED."""
    prefix = new_prefix()
    for name in WALKED:
        store.put({f"{prefix}/{name}": b"x"})
    return prefix


# In CI, test_walks_find_every_file() reads through all the others. These two could mislead a removal or a move.
IN_CI = {"ceph", "conditions_ignored", "delimiter_ignored", "order_by_hash", "checksum_needed", "weak_etags"}


@pytest.mark.parametrize("name", [name if name in IN_CI else full(name) for name in DEVIATIONS])
def test_random_operations_match_a_model(store, name):
    with deviating(store, DEVIATIONS[name]) as proxy:
        check_random_operations(proxy, stress_seed(1), 10 if FULL else 1, with_large_file=name in AFFECT_UPLOADS)


@pytest.mark.parametrize("name", READERS)
def test_walks_find_every_file(store, filled, name):
    with deviating(store, READERS[name]) as proxy:
        check_walks(proxy, filled, WALKED)
    assert sorted(objects_below(store.endpoint, f"{filled}/")) == sorted(WALKED), "a probe has left an object"


def run_impatiently(store, prefix: str, *arguments):
    """A request that always fails is repeated for 4.5 s instead of 60 s."""
    s3 = {"bucket": "tree", "prefix": prefix, "stall_timeout_ms": 1500}
    config = agfs_config(mounts=[{"path": "/", "type": "s3fs", "s3": s3}]) | {"log": {"level": "error"}}
    return try_ragfs("-c", "/dev/stdin", *arguments, stdin=config_text(config), env=store.variables())


@pytest.mark.parametrize("name", REFUSALS)
def test_unsafe_operation_fails_and_changes_nothing(store, filled, name):
    deviation, arguments, message = REFUSALS[name]
    with deviating(store, deviation) as proxy:
        result = run_impatiently(proxy, filled, *arguments.split())
    assert result.returncode != 0 and message in result.stderr, result
    assert exported(store, filled) == dict.fromkeys(WALKED, "x")


@pytest.mark.parametrize("name", CONDITIONS)
def test_doctor_reports_the_conditions(store, name):
    with deviating(store, CONDITIONS[name]) as proxy:
        assert DIAGNOSES[name] in command(proxy, new_prefix(), "doctor")


def is_probe(request) -> bool:
    return ".ragfs-s3-probe-" in request.path


def move_with_refused_delete(store, deviation, before_delete, probes_fail: bool):
    """Returns the exit code and the error of `mv /a /b`, and the files afterwards."""
    prefix, deletes, probes = new_prefix(), [], []
    store.put({f"{prefix}/a": b"old"})

    def interfere(request, forward):
        if request.method == "DELETE" and request.path.endswith("/a") and not deletes:
            deletes.append(before_delete(prefix))
        if deletes and is_probe(request):
            probes.append(request)
            if probes_fail:
                return None
        return forward(request)

    with deviating(store, both(interfere, deviation)) as proxy:
        result = run_impatiently(proxy, prefix, "mv", "/a", "/b")
    assert probes
    return result.returncode, result.stderr, exported(store, prefix)


def test_failed_probe_does_not_hide_a_correct_refusal(store):
    arguments = store, enforces_delete_condition, lambda prefix: store.put({f"{prefix}/a": b"new"})
    expected = move_with_refused_delete(*arguments, probes_fail=False)
    assert "new" in expected[2].values()
    assert move_with_refused_delete(*arguments, probes_fail=True) == expected


def test_failed_probe_does_not_confirm_a_wrong_refusal(store):
    code, error, files = move_with_refused_delete(store, refuses_quotes("DELETE"), lambda _: None, probes_fail=True)
    assert code != 0 and "probe" in error and "outcome unknown" not in error, error
    assert files["a"] == "old"


def test_key_order_is_tested_again_after_a_failure(store, filled):
    is_down, failed, last_steps = True, [], []

    def fails_order_probe(request, forward):
        if is_down and is_probe(request) and request.path.endswith("B"):
            failed.append(request)
            return None
        if ".ragfs-s3-probe-" in request.query.get("start-after", ""):
            last_steps.append(request)
        return forward(request)

    with deviating(store, both(fails_order_probe, Pages())) as proxy, serve(proxy, filled) as served:
        served.succeed("POST", "/api/v1/cache/off")
        for _ in rounds_until(lambda: last_steps, seconds=30):
            assert served.request("GET", "/api/v1/tree?path=/s3")[2].count(b'.md"') >= len(WALKED)
            assert failed
            is_down = False


@pytest.mark.parametrize("name", ["short_pages", "ceph"])
def test_probes_leave_no_further_objects_if_deletes_are_denied(store, filled, name):
    no_deletes = answers(DENIED, lambda request: request.method == "DELETE" or "delete" in request.query)
    left = []
    with deviating(store, both(no_deletes, DEVIATIONS[name])) as proxy:
        for start in range(2):
            with serve(proxy, filled) as served:
                served.succeed("POST", f"/api/v1/directories?path=/s3/new{start}")
                served.succeed("PUT", "/api/v1/files?path=/s3/a/1.md&append=true", b"y")
                assert b"probe" not in served.request("GET", "/api/v1/tree?path=/s3")[2]
                # Only a process that finds the conditions enforced can create the epoch record.
                record = f"/tree/{filled}/.ragfs-s3-epoch"
                assert store.send(Request("HEAD", record, {}, {}))[0] == 200
            store.send(Request("DELETE", record, {}, {}))
            left.append({key for key in objects_below(store.endpoint, f"{filled}/") if "probe" in key})
    assert left[0] and left[1] == left[0]
    assert exported(store, filled)["a/1.md"] == "xyy"


def test_read_only_credentials_need_no_condition(store, filled):
    store.put({f"{filled}/large": b"x" * (9 << 20)})
    with deviating(store, both(READ_ONLY, CONDITIONS["quotes_refused"])) as proxy:
        assert len(command(proxy, filled, "cat", "/large")) == 9 << 20
        assert "conditions of /: not tested" in command(proxy, filled, "doctor")


@pytest.mark.parametrize("name", ["ceph", "quotes_refused", "conditions_always_false", "checksum_needed"])
def test_locks(store, name):
    with deviating(store, DEVIATIONS[name]) as proxy:
        check_locks(proxy, rounds=2)


@pytest.mark.parametrize(
    "name, role",
    [("ceph", "backup"), ("checksum_needed", "backup"), ("order_by_time", "backup"), ("order_by_time", "primary")],
)
def test_mirror(store, name, role):
    with deviating(store, DEVIATIONS[name]) as proxy:
        check_mirror(proxy, role, file_count=12)


@pytest.mark.parametrize("name", ["ceph", "checksum_needed"])
def test_snapshots(store, name, tmp_path):
    """OpenViking's bundled module cannot keep a repository in these stores, so only the files are there."""
    git, prefix = {"local": {"base_dir": str(tmp_path)}}, new_prefix()
    commit = {**MAIN, "message": "m", "author_name": "N", "author_email": "n@e"}
    with deviating(store, DEVIATIONS[name]) as proxy:
        files = {"bucket": "tree", "region": "us-east-1", "endpoint": proxy.endpoint, "prefix": prefix}
        assert "status" in scenario("call", git, files, "health", {}, **proxy.variables())
        for content in (b"old", b"new"):
            store.put({f"{prefix}/acme/f": content})
            assert scenario("call", git, files, "git_commit", commit, **proxy.variables())["changed"] == 1
