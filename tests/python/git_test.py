"""git_*: the same answers as the original's for one history, and each module reads the store that the other wrote."""

import json
import re
from pathlib import Path

import pytest

from support import run
from workers import HERE, OURS, run_python

OID = re.compile(r"[0-9a-f]{40}|(?<=')[0-9a-f]{8,12}(?=')|(?<=from )[0-9a-f]{12}")
TIME = re.compile(r'"time_seconds": \d+')


def answers(module: Path, work: Path, what: str) -> str:
    (work / "root").mkdir(parents=True, exist_ok=True)
    return run_python(HERE / "git_worker.py", work / "root", work / "store", what, module=module)


def without_times(text: str) -> list:
    """Names of commits follow from their time: they are numbered as they appear."""
    known: dict[str, str] = {}
    text = TIME.sub('"time_seconds": 0', text)
    return json.loads(OID.sub(lambda found: known.setdefault(found[0][:8], f"oid{len(known)}"), text))


def fsck(work: Path) -> None:
    store = work / "store" / "acme"
    (store / "HEAD").write_text("ref: refs/heads/main\n")
    run(["git", f"--git-dir={store}", "fsck", "--strict"], env={"GIT_INDEX_FILE": f"{work}/none"})


def test_store_is_a_valid_repository(tmp_path):
    answers(OURS, tmp_path, "all")
    fsck(tmp_path)


@pytest.mark.integration
def test_git_as_the_original_and_on_its_stores(theirs, tmp_path):
    by_us, by_them = tmp_path / "ours", tmp_path / "theirs"
    assert without_times(answers(OURS, by_us, "all")) == without_times(answers(theirs, by_them, "all"))
    for work in (by_us, by_them):
        assert json.loads(answers(OURS, work, "read")) == json.loads(answers(theirs, work, "read"))
        fsck(work)
