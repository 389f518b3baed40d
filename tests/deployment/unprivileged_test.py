"""An ordinary user serves a directory in which some entries belong to root."""

import json
import os

import pytest

from harness.command import PERMISSION, succeeds, try_ragfs
from harness.deployed import (
    GUARD_FILE,
    config_file,
    errors,
    give_to_nobody,
    python_calls,
    read_files,
    server,
    write_files,
)

pytestmark = pytest.mark.integration

NOBODY = {"restrictions": ["nobody"]}
DIRECTORIES = ["/local/a/closed", "/local/lost+found"]
DIRECTORIES_AND_FILES = ["/local/a/closed", "/local/a/secret.md", "/local/lost+found"]


def make_volume(home) -> None:
    write_files(home / "data", {"a/open.md": "needle\n", "z/last.md": "needle\n"})
    give_to_nobody(home)
    write_files(home / "data", dict.fromkeys(["lost+found/1", "a/closed/f.md", "a/secret.md"], "needle\n"))
    for name in ("lost+found", "a/closed", "a/secret.md"):
        (home / "data" / name).chmod(0o700)


def local_mount(home) -> dict:
    return {"path": "/local", "type": "localfs", "local_dir": home / "data"}


@pytest.mark.parametrize("agfs", [{}, {"cache": {"provider": "embedded"}}], ids=["direct", "cached"])
def test_the_cli_reports_skipped_paths(tmp_path, agfs):
    config = config_file(tmp_path, mounts=[local_mount(tmp_path)], **agfs)
    make_volume(tmp_path)
    for top in ("/", "/local"):
        for command, skipped in (
            (["tree", top], DIRECTORIES),
            (["tree", "--agent", top], DIRECTORIES),
            (["glob", "**/*.md", top], DIRECTORIES),
            (["grep", "needle", top], DIRECTORIES_AND_FILES),
        ):
            result = try_ragfs("-c", config, "--json", *command, **NOBODY)
            assert result.returncode == PERMISSION and "/local/z/last.md" in result.stdout, command
            messages = {json.loads(line)["error"]["message"] for line in result.stderr.splitlines()}
            assert {text for text in messages if text.endswith("skipped")} == {f"{path}: skipped" for path in skipped}


def test_a_copy_reports_what_it_omits(tmp_path):
    make_volume(tmp_path)
    result = try_ragfs("--root", tmp_path / "data", "cp", "-r", "/a", "/b", **NOBODY)
    assert result.returncode == PERMISSION and "/a/closed" in result.stderr and "/a/secret.md" in result.stderr
    assert os.listdir(tmp_path / "data/b") == ["open.md"]


def test_a_copy_keeps_a_directory_whose_only_child_is_unreadable(tmp_path):
    make_volume(tmp_path)
    write_files(tmp_path / "data", {"z/parent/closed/f.md": "needle\n"})
    (tmp_path / "data/z/parent").chmod(0o755)
    (tmp_path / "data/z/parent/closed").chmod(0o700)
    result = try_ragfs("--root", tmp_path / "data", "cp", "-r", "/z", "/b", **NOBODY)
    assert result.returncode == PERMISSION and os.listdir(tmp_path / "data/b/parent") == []


def test_http_reports_skipped_paths():
    def skipped(reply):
        assert reply["skipped_count"] == len(reply["skipped"])
        return [entry["path"] for entry in reply["skipped"]]

    with server(before=make_volume, cache={"provider": "embedded"}, **NOBODY) as http:
        for target in ("tree?path=/local", "glob?path=/local&pattern=**/*.md", "abstracts?path=/local&levels=5") * 2:
            status, reply = http.json("GET", f"/api/v1/{target}")
            assert status == 200 and sorted(skipped(reply)) == DIRECTORIES, target
            assert "/local/z/last.md" in [entry["path"] for entry in reply["entries"]]
        search = {"path": "/local", "pattern": "needle", "recursive": True}
        reply = http.json("POST", "/api/v1/grep", search)[1]
        assert reply["count"] == 2 and skipped(reply) == DIRECTORIES_AND_FILES
        stream = http.request("POST", "/api/v1/grep", json.dumps({**search, "stream": True}))[2]
        assert skipped(json.loads(stream.splitlines()[-1])) == DIRECTORIES_AND_FILES
        assert "skipped" not in http.json("GET", "/api/v1/tree?path=/local/z")[1]
        assert http.json("GET", "/api/v1/tree?path=/local/lost%2Bfound")[0] == 403


def test_python_reports_skipped_paths(tmp_path):
    make_volume(tmp_path)
    (_, tree, glob, grep, listing, complete), log = python_calls(
        [
            ["mount", "localfs", "/local", {"local_dir": tmp_path / "data"}],
            ["tree_directory", "/local"],
            ["glob_directory", "/local", "**/*.md"],
            ["grep", "/local", "needle", True],
            ["list_with_abstracts", "/local", 5],
            ["grep", "/local/z", "needle", True],
        ],
        **NOBODY,
    )
    assert [entry["path"] for entry in tree if entry["extra"].get("skipped")] == DIRECTORIES
    assert [entry["path"] for entry in listing if entry.get("skipped")] == DIRECTORIES
    assert all("/local/z/last.md" in [entry["path"] for entry in found] for found in (tree, glob["entries"], listing))
    assert glob["skipped"] == DIRECTORIES and grep["skipped"] == DIRECTORIES_AND_FILES and grep["count"] == 2
    assert "skipped" not in complete
    assert log.count("skipped /local/") == 4, log


def test_a_move_does_not_take_unreadable_for_absent(tmp_path):
    make_volume(tmp_path)
    data = tmp_path / "data"
    before = read_files(data)
    for source, target in (("/a/closed/f.md", "/f"), ("/z/last.md", "/a/closed/f.md"), ("/z", "/a/closed")):
        assert try_ragfs("--root", data, "mv", source, target, **NOBODY).returncode == PERMISSION, source
    # The tree lock of /local/a cannot rule out that root holds a lock in /local/a/closed.
    moves = [
        ["mv", "/local/a/closed/f.md", "/local/f"],
        ["mv", "/local/z/last.md", "/local/a/closed/f.md"],
        ["mv", "/local/a", "/local/b"],
    ]
    results, _ = python_calls([["mount", "localfs", "/local", {"local_dir": data}], *moves], **NOBODY)
    assert [error["error"] for error in errors(results)] == ["AGFSPluginError"] * len(moves), results  # as in upstream
    assert all("permission denied" in error["message"] for error in errors(results)), results
    # The command takes the same lock, as long as the module's file marks the directory as OpenViking's.
    assert try_ragfs("--root", data, "mv", "/a", "/b", **NOBODY).returncode == PERMISSION
    assert read_files(data) == before
    (data / GUARD_FILE).unlink()
    succeeds("--root", data, "mv", "/a", "/b", **NOBODY)
    assert read_files(data) == {name.replace("a/", "b/"): content for name, content in before.items()}


def test_lost_and_found_prevents_neither_encryption_nor_tree_locks(tmp_path):
    (tmp_path / "data").mkdir()
    (tmp_path / "key").write_text("ab" * 32)
    (tmp_path / "key").chmod(0o600)
    config = config_file(tmp_path, mounts=[local_mount(tmp_path)], encryption={"root_key_file": tmp_path / "key"})
    plain = config_file(tmp_path, mounts=[local_mount(tmp_path)])
    give_to_nobody(tmp_path)
    (tmp_path / "data/lost+found").mkdir(0o700)
    results, _ = python_calls(
        [
            ["mount", "localfs", "/local", {"local_dir": tmp_path / "data"}],
            ["pathlock_acquire_tree", {}, "/local", 0.0],
        ],
        **NOBODY,
    )
    assert not errors(results)
    (tmp_path / "data/backend_meta.json").unlink()  # it marks the storage as unencrypted
    succeeds("-c", config, "write", "/local/f", "needle", **NOBODY)
    assert b"needle" not in (tmp_path / "data/f").read_bytes()
    result = try_ragfs("-c", config, "grep", "needle", "/local", **NOBODY)
    assert result.stdout == "/local/f:1:needle\n" and "/local/lost+found: skipped" in result.stderr
    # An unreadable guard file must not be taken for a missing one.
    (tmp_path / "data/backend_meta.json").chmod(0)
    assert "backend_meta.json" in try_ragfs("-c", plain, "write", "/local/g", "plaintext", **NOBODY).stderr
    assert not (tmp_path / "data/g").exists()


def test_a_read_only_sqlite_file_can_be_read(tmp_path):
    config = config_file(tmp_path, mounts=[{"path": "/", "type": "sqlfs", "sql": {"db_path": tmp_path / "tree.db"}}])
    succeeds("-c", config, "write", "/f", "content")
    give_to_nobody(tmp_path)
    (tmp_path / "tree.db").chmod(0o444)
    assert succeeds("-c", config, "cat", "/f", **NOBODY) == "content"
    assert try_ragfs("-c", config, "write", "/f", "x", **NOBODY).returncode == PERMISSION
