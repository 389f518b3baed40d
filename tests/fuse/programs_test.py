"""Ordinary programs write through one mount. A second mount, started afterwards, shows what the storage holds."""

import random
from pathlib import Path

import pytest

from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.support import FULL, run

pytestmark = pytest.mark.integration

GIT_ENVIRONMENT = {"GIT_CONFIG_GLOBAL": "/dev/null", "GIT_CONFIG_NOSYSTEM": "1"}


def git(directory: Path, *arguments) -> str:
    return run(
        ["git", "-c", "user.name=Test", "-c", "user.email=test@example.org", *arguments],
        cwd=directory,
        env=GIT_ENVIRONMENT,
    )


@pytest.fixture
def source(tmp_path):
    generator, top = random.Random(1), tmp_path / "source"
    sizes = {f"d{number % 4}/e{number % 2}/{number}.md": 700 * number for number in range(200 if FULL else 10)}
    for name, size in {**sizes, ".abstract.md": 50, "ä b+%#?.md": 10, "large.bin": 3 << 20, "run.sh": 20}.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_bytes(generator.randbytes(size))
    (top / "run.sh").chmod(0o755)
    (top / ".abstract.md").chmod(0o444)
    (top / "empty").mkdir()
    return top


@pytest.mark.parametrize("root", ["s3", pytest.param("sqlite", marks=pytest.mark.full)], indirect=True)
def test_git(root, mount, source):
    for command in (["init"], ["add", "."], ["commit", "-m", "first"]):
        git(source, *command)
    clone = mount(root) / "clone"
    git(source, "clone", ".", clone)
    assert git(clone, "status", "--porcelain") == ""
    git(clone, "switch", "--create", "topic")
    (clone / "d1/e1/1.md").write_text("changed\n")
    for command in (
        ["mv", "d2", "moved"],
        ["rm", "-r", "d3"],
        ["commit", "-a", "-m", "second"],
        ["switch", "-"],
        ["merge", "topic"],
        ["gc", "--prune=now"],
    ):
        git(clone, *command)
    for directory in (clone, mount(root) / "clone"):
        git(directory, "fsck", "--full", "--strict")
        assert git(directory, "status", "--porcelain") == ""
        assert git(directory, "log", "--format=%s").split() == ["second", "first"]
        assert (directory / "d1/e1/1.md").read_text() == "changed\n"


@pytest.mark.parametrize("root", [pytest.param("s3", marks=pytest.mark.full), "sqlite"], indirect=True)
def test_tar(root, mount, source, tmp_path):
    run(["tar", "-cf", tmp_path / "in.tar", "-C", source, "."])
    mounted = mount(root)
    for _ in range(2):  # the second pass replaces the files
        run(["tar", "-xf", tmp_path / "in.tar", "-C", mounted.path])
    for reader in (mounted, mount(root)):
        run(["tar", "-cf", tmp_path / "out.tar", "-C", reader.path, "."])  # fails if attributes change during a read
        run(["diff", "-r", source, reader.path])


@pytest.mark.parametrize("options", [[], ["--inplace", "--no-whole-file"]], ids=["rename", "in_place"])
@pytest.mark.parametrize("root", [pytest.param("s3", marks=pytest.mark.full), "sqlite"], indirect=True)
def test_rsync(root, mount, source, options):
    command = ["rsync", "--archive", "--delete", *options, f"{source}/", mount(root) / "copy"]
    run(command)
    with open(source / "large.bin", "r+b") as file:
        file.seek(1_500_000)
        file.write(b"changed")
        file.truncate(2_500_000)
    (source / "d1").rename(source / "moved")
    run(command)
    run(["diff", "-r", source, mount(root) / "copy"])


@pytest.mark.parametrize("backupcopy", ["yes", "no"], ids=["in_place", "rename"])
@pytest.mark.parametrize("root", ["s3", pytest.param("sqlite", marks=pytest.mark.full)], indirect=True)
def test_vim(root, mount, backupcopy):
    file = mount(root) / "notes.md"
    file.write_text("first draft\n")
    # The second save fails if vim believes that another program has changed the file.
    script = f"set backupskip= backupcopy={backupcopy} updatecount=1\ns/first/second/\nwrite\ns/draft/version/\nwq\n"
    run(["vim.tiny", "-u", "NONE", "-N", "-es", "-V1", file], stdin=script)
    assert {path.name: path.read_text() for path in mount(root).path.iterdir()} == {"notes.md": "second version\n"}
