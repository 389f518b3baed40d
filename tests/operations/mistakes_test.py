"""A mistake that would otherwise look like success, or like another problem, is named."""

import json

import pytest

from harness.command import PERMISSION, ragfs
from harness.nodes import Node, local_tree
from harness.openviking_server import s3_storage
from harness.s3_servers import SECRET


@pytest.mark.integration
@pytest.mark.parametrize("key", ["${S3_ACCESS_KEY}", "$S3_ACCESS_KEY"], ids=["braces", "plain"])
def test_unset_variable(minio, tmp_path, key):
    storage = s3_storage(minio, key, SECRET) | {"workspace": str(tmp_path)}
    (config := tmp_path / "ov.conf").write_text(json.dumps({"storage": storage}))
    unset = {"S3_ACCESS_KEY": None}
    assert "variable S3_ACCESS_KEY" in ragfs("-c", config, "ls", "/local", env=unset, code=PERMISSION).stderr
    checked = ragfs("-c", config, "config", "check", env=unset)
    assert "S3_ACCESS_KEY is not set" in checked.stdout + checked.stderr


def test_the_settings_of_backups_in_ov_conf_are_used(tmp_path):
    backups = {"items": [{"name": "b", "backend": "local"}], "compare_ms": 1234, "trash_days": 56}
    (config := tmp_path / "ov.conf").write_text(json.dumps({"storage": {"agfs": {"backups": backups}}}))
    shown = ragfs("-c", config, "config", "show", cwd=tmp_path)
    assert "backup_compare_ms: 1234" in shown.stdout and "backup_trash_days: 56" in shown.stdout
    checked = ragfs("-c", config, "config", "check", cwd=tmp_path, code=None)
    assert "no effect" not in checked.stdout + checked.stderr


def test_invalidation_of_a_wrong_path(tmp_path):
    (tmp_path / "viking/acme").mkdir(parents=True)
    (config := tmp_path / "ov.conf").write_text(json.dumps({"storage": {"workspace": str(tmp_path)}}))
    invalidate = ("-c", config, "cache", "invalidate")
    with Node(local_tree(tmp_path / "viking")):
        assert "does not exist" not in ragfs(*invalidate, "/local/acme").stderr
        assert "/local/acme/tpyo does not exist" in ragfs(*invalidate, "/local/acme/tpyo").stderr
        assert "no such account" in ragfs(*invalidate, "/local/amce", code=2).stderr
        assert "/acme is not in any" in ragfs(*invalidate, "/acme", code=1).stderr
