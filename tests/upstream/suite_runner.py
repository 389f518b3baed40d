"""Runs some of upstream's tests on one module, in a private copy of the tests."""

import json
import shutil
import subprocess
from pathlib import Path

from harness.fake_models import FakeModels
from harness.openviking_environment import EXISTING, Environment, upstream_tests

HERE = Path(__file__).resolve().parent
TEST_TIMEOUT_S = 120

KEEP_REAL_FACTORY = ("openviking.utils.agfs_utils.create_agfs_client", "suite_plugin.unused_patch_target")
USE_REAL_CLIENT = ("tests.utils.mock_agfs import MockLocalAGFS", "suite_plugin import real_client as MockLocalAGFS")
WAIT_FOR_WORK = (
    "if task and task.status.value in",
    (
        "if task and not await tracker.has_work(task_id, account_id=task.account_id, user_id=task.user_id)"
        " and task.status.value in"
    ),
)
# (file below upstream's tests/, old text, new text). Both modules run the same edited tests.
EDITS = [
    # These tests run on a mock of the module. With the edits, they run on the module itself.
    ("conftest.py", *KEEP_REAL_FACTORY),
    ("server/test_api_sessions.py", *KEEP_REAL_FACTORY),
    ("server/test_api_fs_ls_sort.py", *USE_REAL_CLIENT),
    ("session/test_tool_result_externalization.py", *USE_REAL_CLIENT),
    # Concurrent runs would delete each other's files.
    ("agfs/test_fs_binding.py", '"/tmp/ov-test"', 'os.path.abspath("ov-test")'),
    # This test expects the result of a background task without waiting for it.
    (
        "server/test_api_sessions.py",
        "pending_messages = [",
        'await _wait_for_task(client, commit_resp.json()["result"]["task_id"]); pending_messages = [',
    ),
    # The fixture returns while OpenViking still refreshes the summaries of the resource's parent. That job holds path
    # locks, so a test that locks the parent at once would sometimes get status 409, on either module.
    (
        "server/conftest.py",
        'yield client, result.get("root_uri", "")',
        'await service.resources.wait_processed(); yield client, result.get("root_uri", "")',
    ),
    # These read an archive's .done as soon as its task is completed, but OpenViking writes that file afterwards.
    ("session/test_session_commit.py", *WAIT_FOR_WORK),
    ("session/test_session_context.py", *WAIT_FOR_WORK),
]


def copy_tests(folder: Path) -> None:
    """Another version than the pinned one may lack some of the edited files and texts."""
    shutil.copytree(upstream_tests() / "tests", folder / "tests")
    shutil.copy(upstream_tests() / "pyproject.toml", folder)
    for name, old, new in EDITS:
        file = folder / "tests" / name
        text = file.read_text() if file.exists() else ""
        assert old in text or EXISTING, f"upstream's {name} no longer contains {old}; update EDITS"
        if old in text:
            file.write_text(text.replace(old, new))


def expand(patterns: list[str], folder: Path) -> list[str]:
    """Returns pytest's arguments for glob patterns below upstream's tests/. A pattern may end with ::TEST."""
    arguments = []
    for pattern in patterns:
        files, separator, test = pattern.partition("::")
        found = sorted((folder / "tests").glob(files))
        assert found or EXISTING, f"upstream has no tests/{files}"
        arguments += [f"{file.relative_to(folder)}{separator}{test}" for file in found]
    return arguments


def run_suite(environment: Environment, patterns: list[str], folder: Path, settings: dict) -> dict[str, dict]:
    """Runs the tests in the new directory `folder`, with `settings` added to ov.conf.

    Returns the result of each test; suite_plugin.py describes it. Fails unless exactly the environment's module was
    loaded.
    """
    copy_tests(folder)
    conf, report_file, log = folder / "ov.conf", folder / "report.json", folder / "pytest.log"
    command = [
        environment.python,
        "-m",
        "pytest",
        "-p",
        "suite_plugin",
        f"--report-file={report_file}",
        "--override-ini=addopts=",
        "--continue-on-collection-errors",
        "--tb=short",
        "--show-capture=no",
        f"--timeout={TEST_TIMEOUT_S}",
        f"--basetemp={folder / 'tmp'}",
        *expand(patterns, folder),
    ]
    with FakeModels() as models, log.open("w") as output:
        conf.write_text(json.dumps({**models.settings(), **settings}))
        # OPENAI_BASE_URL serves the tests that write their own ov.conf. They would otherwise retry the real service.
        variables = {
            **environment.variables(home=folder),
            "OPENVIKING_CONFIG_FILE": str(conf),
            "OPENAI_BASE_URL": models.url,
            "PYTHONPATH": f"{HERE}:{HERE.parent}",
        }
        code = subprocess.run(
            command, env=variables, cwd=folder, stdin=subprocess.DEVNULL, stdout=output, stderr=output, check=False
        ).returncode
    # pytest exits with 1 if a test failed. Any other code means that it crashed or did not run all tests.
    assert code in (0, 1) and report_file.exists(), f"pytest exited with {code}\n{log.read_text()[-8000:]}"
    report = json.loads(report_file.read_text())
    assert report["modules"] == [str(environment.module)]
    return report["tests"]
