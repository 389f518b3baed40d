"""Runs OpenViking's own tests on its module and on ours. No test may pass only on upstream's."""

import hashlib
import inspect
import json
import re
import sys
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

import pytest

from harness.openviking_environment import EXISTING, VERSION, Environment
from harness.openviking_server import s3_storage
from harness.s3_servers import KEY, SECRET
from harness.support import ROOT, build_lock
from suite_runner import HERE, run_suite

pytestmark = pytest.mark.full


@dataclass(frozen=True)
class Suite:
    """Glob patterns below upstream's tests/. The minimums detect a setup in which the tests fail on both modules."""

    patterns: list[str]
    min_passed: int
    min_mounting: int  # passed tests that mounted a backend, and thus did not run on a mock


NEWER_STORAGE_TESTS = (
    "agfs/test_handoff_*.py",
    "agfs/test_localfs_*.py",
    "agfs/test_pathlock_*.py",
    "agfs/test_time*.py",
)
SUITES = {
    "storage": Suite(
        min_passed=1230,
        min_mounting=80,
        patterns=[
            "storage",
            "pyagfs",
            "transaction",
            "agfs/test_async_client.py",
            "agfs/test_fs_binding.py",
            *(NEWER_STORAGE_TESTS if EXISTING else ()),
            "misc/test_config_validation.py",
            "misc/test_pyagfs_loader.py",
            "service/test_reindex_file_lock.py",
        ],
    ),  # storage/test_reindex_msg.py depends on the imports of this file
    "snapshot": Suite(
        min_passed=123,
        min_mounting=68,
        patterns=[
            "agfs/test_git_binding.py",
            "agfs/test_viking_fs_git.py",
            "client/test_git_versioning_http.py",
            "server/test_api_snapshot.py",
            "server/test_compile_studio.py",
            "unit/test_create_agfs_client_git.py",
            "unit/test_fs_service_git_forwarders.py",
            "unit/test_git_config.py",
            "unit/test_snapshot_*.py",
        ],
    ),
    "s3": Suite(min_passed=9, min_mounting=6, patterns=["agfs/test_*_s3.py"]),
    "privacy": Suite(
        min_passed=195,
        min_mounting=60,
        patterns=["server/test_*privacy*.py", "unit/test_*privacy*.py", "unit/session/test_privacy.py"],
    ),
    "encryption": Suite(
        min_passed=61,
        min_mounting=8,
        patterns=[
            "unit/crypto",
            "unit/service/test_core_encryption_startup.py",
            "integration/test_encryption_integration.py",
        ],
    ),
    "session": Suite(
        min_passed=300,
        min_mounting=195,
        patterns=[
            "session/test_*.py",
            "session/memory/test_account_template_locking.py",
            "test_session_*.py",
            "server/test_api_session*.py",
        ],
    ),
    "file_api": Suite(
        min_passed=165,
        min_mounting=85,
        patterns=[
            "server/test_api_content*.py",
            "server/test_api_fs_*.py",
            "server/test_api_webdav.py",
            "server/test_content_*.py",
            "server/test_filesystem_router.py",
        ],
    ),
    "search": Suite(min_passed=80, min_mounting=80, patterns=["server/test_api_search.py"]),
}
# A read of a FIFO could block a server forever, so our module refuses it. It also reserves the name .sync_log.json.
DIFFERENCES = r"::test_read_fifo_range\[|::test_full_restore_preserves_frozen_files_for_reserved_name_user$"
# Files that affect the results on upstream's module.
BASELINE_INPUTS = (
    "requirements.txt",
    "../harness/fake_models.py",
    "../harness/openviking_environment.py",
    "suite_plugin.py",
    "suite_runner.py",
)


def baseline_file(name: str) -> Path:
    """The file that caches the suite's results on upstream's module."""
    inputs = [
        sys.version,
        VERSION,
        SUITES[name].patterns,
        inspect.getsource(settings_for),
        *((HERE / file).read_text() for file in BASELINE_INPUTS),
    ]
    digest = hashlib.sha256(json.dumps(inputs).encode()).hexdigest()
    return ROOT / "build" / "openviking-baseline" / f"{name}-{digest[:16]}.json"


def settings_for(name: str, module: str, request) -> dict:
    """The suite's additions to ov.conf. `module` is "upstream" or "ours"."""
    if name != "s3":
        return {}
    endpoint = request.getfixturevalue("minio_for_upstream" if module == "upstream" else "minio")
    storage = s3_storage(endpoint, KEY, SECRET, prefix=module)
    # Upstream's tests read the file themselves, so `path` has no default and `git` does not inherit from `storage`.
    storage["agfs"]["path"] = "workspace"
    return {"storage": storage, "git": {"enabled": True, "backend": "s3", "s3": storage["agfs"]["s3"]}}


def passed(results: dict[str, dict]) -> set[str]:
    return {test for test, result in results.items() if result["outcome"] == "passed"}


def check_counts(name: str, module: str, results: dict[str, dict]) -> None:
    """Prints the counts, and checks the suite's minimums."""
    counts = Counter(result["outcome"] for result in results.values())
    mounting = sum(results[test]["mounts"] > 0 for test in passed(results))
    summary = (
        f"{name} on {module} module: {len(results)} tests, {counts['passed']} passed ({mounting} with mounts), "
        f"{counts['failed']} failed, {counts['skipped']} skipped"
    )
    print(summary)
    errors = [f"{test}\n{result['error']}" for test, result in results.items() if "error" in result]
    share = 0.5 if EXISTING else 1  # another version has other tests
    enough = counts["passed"] >= share * SUITES[name].min_passed and mounting >= share * SUITES[name].min_mounting
    assert enough, "\n\n".join([f"too few tests passed; {summary}", *errors[:10]])


def baseline(name: str, folder: Path, request) -> dict[str, dict]:
    """The results on upstream's module. They are cached only if enough tests passed."""
    file = baseline_file(name)
    with build_lock(f"openviking-baseline-{name}"):
        if file.exists():
            results = json.loads(file.read_text())
        else:
            environment = Environment(folder / "upstream-venv")
            environment.expose_bundled_module()
            results = run_suite(
                environment, SUITES[name].patterns, folder / "upstream", settings_for(name, "upstream", request)
            )
        check_counts(name, "upstream's", results)
        file.parent.mkdir(exist_ok=True)
        file.write_text(json.dumps(results, indent=1))
    return results


@pytest.mark.parametrize("name", SUITES)
def test_no_test_passes_only_on_upstream(name, tmp_path, request):
    expected = {test for test in passed(baseline(name, tmp_path, request)) if not re.search(DIFFERENCES, test)}
    environment = Environment(tmp_path / "our-venv")
    environment.install()
    results = run_suite(environment, SUITES[name].patterns, tmp_path / "ours", settings_for(name, "ours", request))
    differences = [
        f"{test}\n{results.get(test, {}).get('error', 'did not run')}" for test in sorted(expected - passed(results))
    ]
    assert not differences, "\n\n".join([f"{len(differences)} tests pass only on upstream's module", *differences])
    check_counts(name, "our", results)
