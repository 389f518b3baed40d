"""Failures of the storage raise the same classes in both modules. fuzz_test.py covers the errors of valid storage."""

import json
import re
from pathlib import Path

import pytest

from harness import upstream
from harness.s3_servers import KEY, SECRET
from harness.support import ROOT
from harness.workers import OURS, SCRIPTS, run_python

pytestmark = pytest.mark.integration


def exceptions_of(module: Path, folder: Path, endpoint: str) -> dict:
    folder.mkdir()
    s3 = {
        "bucket": "tree",
        "region": "us-east-1",
        "endpoint": endpoint,
        "access_key_id": KEY,
        "secret_access_key": SECRET,
    }
    return json.loads(run_python(SCRIPTS / "exceptions_worker.py", folder, json.dumps(s3), module=module))


def test_storage_failures_match_upstream(upstream_module, minio, tmp_path):
    for folder in (tmp_path.parent, tmp_path):
        folder.chmod(0o755)  # the worker makes some calls as another user
    expected = exceptions_of(upstream_module, tmp_path / "upstream", minio)
    assert "no exception" not in expected.values(), expected
    assert exceptions_of(OURS, tmp_path / "ours", minio) == expected


def test_openviking_exports_every_class_that_the_module_names():
    """The module raises RuntimeError in place of a class that it cannot find."""
    sources = [file for folder in ("openviking", "python") for file in (ROOT / folder).rglob("*.cc")]
    named = {name for file in sources for name in re.findall(r'"((?:AGFS|Git)\w+Error)"', file.read_text())}
    exports = upstream.package().joinpath("openviking", "pyagfs", "__init__.py").read_text()
    exported = set(re.findall(r"\w+Error", exports))
    assert len(named) > 15 and named <= exported
