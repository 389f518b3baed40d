"""`ragfs import` and `ragfs export`: round trips, resuming, and hostile or unreadable input."""

import contextlib
import os
import random
import signal
import sqlite3
import subprocess

import pytest

from harness.command import CONFLICT, PERMISSION, PROGRAM, USAGE, ragfs, ragfs_json
from harness.config import agfs_config, local_mount, write_config
from harness.roots import database_url, make_tree, read_tree
from harness.support import run, wait_until

MIB = 1 << 20
TREE = {
    ".abstract.md": b"summary",
    "empty": b"",
    "a/b/c/deep.md": b"deep",
    "a/nothing": None,
    "odd/-rf $(x) 50%+é?.md": b"odd",
    "odd/...": b"dots",
    "large": random.Random(1).randbytes(9 * MIB + 1),
    **{f"many/{i}": b"%d" % i for i in range(70)},
}
FILES = sum(content is not None for content in TREE.values())


def counts(*arguments, **options) -> tuple:
    result = ragfs_json(*arguments, **options)
    return result["files"], result["skipped"], result["ignored"], result["failed"]


def check_round_trip(folder, root):
    source, target = make_tree(folder / "source", TREE), folder / "new" / "target"
    load, dump = ("--root", root, "import", source, "/in/here"), ("--root", root, "export", "/in/here", target)
    for command in (load, dump):
        assert counts(*command) == (FILES, 0, 0, 0)
        assert counts(*command) == (0, FILES, 0, 0)
    run(["diff", "-rq", source, target])
    # Neither the size nor the time shows these changes.
    for name, content in ((".abstract.md", b"changed"), ("large", TREE["large"][:-1] + b"!")):
        before = (source / name).stat()
        (source / name).write_bytes(content)
        os.utime(source / name, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert counts(*load) == (2, FILES - 2, 0, 0)
    (target / "many" / "1").write_bytes(b"x")
    (target / "many" / "22").write_bytes(b"2")
    assert counts(*dump) == (4, FILES - 4, 0, 0)
    run(["diff", "-rq", source, target])


def test_round_trips(tmp_path):
    check_round_trip(make_tree(tmp_path / "first", {}), make_tree(tmp_path / "local", {}))
    check_round_trip(make_tree(tmp_path / "second", {}), f"sqlite:{tmp_path}/tree.db")


@pytest.mark.integration
def test_s3(tmp_path, s3_root):
    check_round_trip(tmp_path, s3_root)
    assert ragfs("--root", "s3://tree", "cat", "/some/prefix/in/here/a/b/c/deep.md").stdout == "deep"


@pytest.mark.integration
def test_postgresql(tmp_path, postgresql):
    check_round_trip(tmp_path, database_url("postgresql", postgresql))


@pytest.mark.full
def test_mariadb(tmp_path, mariadb):
    check_round_trip(tmp_path, database_url("mysql", mariadb))


def test_export_rejects_a_missing_sqlite_file_of_the_configuration(tmp_path):
    write_config(
        tmp_path / "ragfs.yaml",
        agfs_config(
            mounts=[
                {"path": "/memory", "type": "sqlfs", "sql": {"db_path": ":memory:"}},
                {"path": "/sql", "type": "sqlfs", "sql": {"db_path": "tree.db"}},
            ]
        ),
    )
    assert "tree.db" in ragfs("export", "/sql", "backup", cwd=tmp_path, code=1).stderr
    assert os.listdir(tmp_path) == ["ragfs.yaml"]
    ragfs("write", "/sql/a", "content", cwd=tmp_path)
    assert counts("export", "/sql", "backup", cwd=tmp_path) == (1, 0, 0, 0)


@pytest.mark.parametrize(
    ("mount", "source", "target"),
    [("/", "source/m", "/"), ("/m", "source/m", "/m"), ("/m", "source", "/")],
    ids=["root_mount", "into_the_mount", "above_the_mount"],
)
def test_encrypted_mount_keeps_its_own_guard_file(tmp_path, monkeypatch, mount, source, target):
    monkeypatch.setenv("ROOT_KEY", "ab" * 32)
    make_tree(tmp_path, {"tree": None, "source/m/backend_meta.json": b"", "source/m/sub/backend_meta.json": b""})
    agfs = {
        "encryption": {"root_key_env": "ROOT_KEY"},
        "mounts": [local_mount("tree", mount)],
    }
    write_config(tmp_path / "ragfs.yaml", agfs_config(**agfs))
    assert counts("import", source, target, cwd=tmp_path) == (1, 0, 1, 0)
    assert (tmp_path / "tree/sub/backend_meta.json").exists()
    (tmp_path / "source/m/backend_meta.json").write_text("a user's data")
    assert counts("import", source, target, cwd=tmp_path, code=USAGE) == (0, 1, 0, 1)


def test_resumes_after_being_killed_within_a_file(tmp_path):
    source = make_tree(tmp_path / "source", {"a": b"first", "b": bytes(6 * MIB), "c": b"last"})
    tree, target = make_tree(tmp_path / "tree", {}), tmp_path / "target"
    for command, output in ((("import", source), tree), (("export", "/", target), target)):
        # Like SIGKILL, SIGXFSZ ends the process without any cleanup. It arrives in the middle of "b".
        limited = ["prlimit", f"--fsize={5 * MIB}", "--core=0", PROGRAM, "--root", tree, *command, "-j", "1"]
        with subprocess.Popen(limited) as killed:
            assert os.waitid(os.P_PID, killed.pid, os.WEXITED | os.WNOWAIT).si_status == signal.SIGXFSZ  # a zombie
            partial, finished = sorted(output.iterdir())
            assert (finished.name, partial.stat().st_size) == ("a", 5 * MIB) and ".ragfs-tmp-" in partial.name
            assert counts("--root", tree, *command) == (2, 1, 0, 0)
        run(["diff", "-rq", source, output])


def test_file_larger_than_the_memory_limit(tmp_path):
    source, tree = make_tree(tmp_path / "source", {}), make_tree(tmp_path / "tree", {})
    with open(source / "huge", "wb") as file:
        file.seek(160 * MIB)
        file.write(b"end")
    options = ("--root", tree, "--durability", "none", "--cache-size", "1MiB")
    limits = ["prlimit", f"--data={96 * MIB}", f"--stack={MIB}"]
    assert counts(*options, "import", source, prefix=limits) == (1, 0, 0, 0)
    assert counts(*options, "import", source, prefix=limits) == (0, 1, 0, 0)
    assert counts(*options, "export", "/", tmp_path / "target", prefix=limits) == (1, 0, 0, 0)
    run(["cmp", source / "huge", tmp_path / "target" / "huge"])


def test_import_leaves_out_links_and_continues_after_failures(tmp_path):
    secret = make_tree(tmp_path / "outside", {"secret": b"secret"})
    name = os.fsdecode(b"not utf-8 \xff\n")
    source = make_tree(
        tmp_path / "source",
        {"ok": b"ok", name: b"odd", "closed": b"x", "locked/f": b"x", "taken": b"x", ".path.ovlock": b"lock"},
    )
    for link, target in (("file", secret / "secret"), ("directory", secret), ("loop", ".")):
        (source / link).symlink_to(target)
    os.mkfifo(source / "fifo")
    (source / "closed").chmod(0)
    (source / "locked").chmod(0)
    tree = make_tree(tmp_path / "tree", {"taken/kept": b"kept"})
    prefix = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"] if os.getuid() == 0 else []
    result = ragfs("--root", tree, "import", source, prefix=prefix, code=None)
    assert result.returncode in (PERMISSION, CONFLICT) and "5 ignored, 3 failed" in result.stdout, result
    assert all(f"/{entry}:" in result.stderr for entry in ("closed", "locked", "taken", "loop", "fifo")), result.stderr
    assert read_tree(tree) == {"ok": b"ok", name: b"odd", "taken": None, "taken/kept": b"kept"}
    # The copy must not read its own output, or the open database.
    for command in (
        ("import", tmp_path, "/copy"),
        ("import", tree / "taken"),
        ("export", "/", tree / "new"),
        ("export", "/taken", tmp_path),
    ):
        assert "overlaps" in ragfs("--root", tree, *command, code=USAGE).stderr
    ragfs("--root", "sqlite:tree.db", "import", ".", cwd=secret)
    assert ragfs("--root", "sqlite:tree.db", "ls", cwd=secret).stdout == "secret\n"


def test_export_stays_inside_its_target(tmp_path):
    root = f"sqlite:{tmp_path}/tree.db"
    names = ("ok", "linked/f", "symlink", "hard", "d/1", "d/2", "d/3")
    ragfs("--root", root, "import", make_tree(tmp_path / "source", dict.fromkeys(names, b"new")))
    with contextlib.closing(sqlite3.connect(tmp_path / "tree.db")) as database, database:
        database.execute("UPDATE files SET path = '/..' WHERE path = '/d'")
        for old, new in (("/d/1", "/../escaped"), ("/d/2", "/linked/../../escaped"), ("/d/3", f"/{tmp_path}/escaped")):
            database.execute("UPDATE files SET path = ? WHERE path = ?", (new, old))
    outside = make_tree(tmp_path / "outside", {"f": b"old", "g": b"older"})
    target = make_tree(tmp_path / "target", {})
    (target / "linked").symlink_to(outside)
    (target / "symlink").symlink_to(outside / "f")
    os.link(outside / "g", target / "hard")
    result = ragfs("--root", root, "export", "/", target, code=None)
    assert result.returncode != 0 and "/linked: not copied" in result.stderr and "/symlink: not copied" in result.stderr
    assert read_tree(outside) == {"f": b"old", "g": b"older"} and not list(tmp_path.rglob("escaped"))
    assert (target / "ok").read_bytes() == (target / "hard").read_bytes() == b"new"


def test_export_keeps_modes_and_times_and_dequeues_nothing(tmp_path):
    tree = make_tree(tmp_path / "tree", {"private/script": b"x"})
    (tree / "private").chmod(0o700)
    (tree / "private/script").chmod(0o4700)
    os.utime(tree / "private/script", ns=(0, 1_000_000_123))
    mounts = [local_mount(tree, "/local"), {"path": "/queue", "type": "queuefs", "queue": {"db_path": ":memory:"}}]
    write_config(tmp_path / "ragfs.yaml", agfs_config(mounts=mounts))
    script = "mkdir /queue/jobs\nwrite /queue/jobs/enqueue job\nexport / target\ncat /queue/jobs/size"
    result = ragfs("shell", stdin=script, cwd=tmp_path)
    assert result.stdout.split()[-1] == "1" and "/queue: ignored" in result.stderr
    exported = tmp_path / "target/local/private/script"
    assert (exported.stat().st_mode & 0o7777, exported.stat().st_mtime_ns) == (0o700, 1_000_000_123)
    assert exported.parent.stat().st_mode & 0o777 == 0o700


def test_progress_bar_on_a_terminal(tmp_path):
    root = f"sqlite:{tmp_path}/tree.db"
    ragfs("--root", root, "ls")
    source = make_tree(tmp_path / "source", {"a": b"a", "d/b": b"b"})
    controller, terminal = os.openpty()
    os.set_blocking(controller, False)
    shown = bytearray()

    def shows_bar():
        with contextlib.suppress(BlockingIOError):
            shown.extend(os.read(controller, 4096))
        return b"[            ] importing 0 of 2 (0%)" in shown

    mount = {"path": "/", "type": "sqlfs", "sql": {"db_path": "tree.db", "busy_timeout_ms": 300_000}}
    write_config(tmp_path / "ragfs.yaml", agfs_config(mounts=[mount]))
    with open(controller, "rb"), open(terminal, "wb"), contextlib.closing(sqlite3.connect(tmp_path / "tree.db")) as db:
        with subprocess.Popen(
            [PROGRAM, "shell"],
            cwd=tmp_path,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=terminal,
            text=True,
            bufsize=1,
            env={**os.environ, "TERM": "xterm"},
        ) as shell:
            shell.stdin.write("stat / --json\n")
            assert shell.stdout.readline()
            db.execute("BEGIN IMMEDIATE")  # blocks the import
            shell.stdin.write(f"import {source}\n")
            seen = wait_until(shows_bar)
            db.rollback()
            assert seen, shown
            assert shell.communicate()[0] == "imported 2 files (2 B) to /\n"
