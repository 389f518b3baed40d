"""s3fs reaches or reports every key of a bucket, hides none with a write, and keeps tenants apart at any store."""

import json
import os
from urllib.parse import quote

import pytest

from harness.command import PERMISSION, succeeds, try_ragfs
from harness.config import s3_mount
from harness.deployed import errors, read_files, server, write_files
from harness.s3_deployed import (
    MEMORY_LOCKS,
    allow,
    below,
    cli,
    module_calls,
    objects_below,
    put_objects,
    send,
    session,
    use_keys,
)
from harness.s3_proxy import Request, endpoint
from harness.s3_servers import KMS_KEY, put

pytestmark = pytest.mark.integration

FOREIGN = ["plain.md", "C++.md", "50%.md", "@types/node.md", "@types/a+b/c#/d?/e%/f@.md", "wow!beef", "back\\slash"]
ESCAPED = {"a!2Bb.md": "a+b.md", "!40types/ours.md": "@types/ours.md", "!40types/x+y": "@types/x+y"}
FILES = {name: f"text of {name}" for name in (*FOREIGN, *ESCAPED.values())}
OBJECTS = {key: FILES[ESCAPED.get(key, key)] for key in (*FOREIGN, *ESCAPED)}
SSE = "x-amz-server-side-encryption"


@pytest.fixture(autouse=True)
def root_key(monkeypatch):
    use_keys(monkeypatch)


def test_keys_of_other_programs_are_listed_read_and_copied(minio, tmp_path):
    put_objects(minio, below("p/d", OBJECTS))
    options = cli(tmp_path, minio, "p")
    succeeds(*options, "cp", "-r", "/local/d", "/local/copy")
    succeeds(*options, "mv", "/local/d", "/local/m@ved")
    for name in ("copy", "m@ved"):
        succeeds(*options, "export", f"/local/{name}", tmp_path / name)
        assert read_files(tmp_path / name) == FILES
    assert succeeds(*options, "cat", *(f"/local/m@ved/{name}" for name in FILES)) == "".join(FILES.values())
    for cache in ({"enabled": False}, {"provider": "embedded"}):
        with server(mounts=[s3_mount(minio, prefix="p")], cache=cache) as served:
            for directory in ("@types", "", ""):
                query = {"path": f"/s3/m@ved/{directory}", "pattern": "text", "recursive": True}
                found = [match["content"] for match in served.json("POST", "/api/v1/grep", query)[1]["matches"]]
                assert sorted(found) == sorted(text for name, text in FILES.items() if name.startswith(directory))


def test_keys_of_other_programs_are_changed_in_place(minio, tmp_path):
    put_objects(minio, {**below("p", OBJECTS), "p/e+/": ""})
    options = cli(tmp_path, minio, "p")
    succeeds(*options, "write", "/local/C++.md", "new")
    succeeds(*options, "write", "--append", "/local/C++.md", "er")
    succeeds(*options, "cp", "/local/C++.md", "/local/50%.md")
    write_files(tmp_path / "in", {"@types/node.md": "imported"})
    succeeds(*options, "import", tmp_path / "in", "/local")
    succeeds(*options, "rm", "/local/e+")
    for command in (
        "write --create-new ~/C++.md x",
        "mkdir ~/C++.md",
        "write ~/C++.md/f x",
        "write ~/@types/a+b x",
        "rm ~/@types/a+b",
    ):
        assert try_ragfs(*options, *command.replace("~", "/local").split()).returncode == 8, command
    assert objects_below(minio, "p/") == {**OBJECTS, "C++.md": "newer", "50%.md": "newer", "@types/node.md": "imported"}
    results, _ = module_calls(
        minio,
        "p",
        [
            ["rm", "/local/@types/a+b", True],
            ["mv", "/local/@types", "/local/t"],
            ["mv", "/local/C++.md", "/local/t/c"],
            ["rm", "/local/50%.md"],
        ],
    )
    assert not errors(results), results
    assert objects_below(minio, "p/").keys() - {"t/", "backend_meta.json"} == {
        "plain.md",
        "wow!beef",
        "back\\slash",
        "a!2Bb.md",
        "t/node.md",
        "t/ours.md",
        "t/x+y",
        "t/c",
    }


def test_keys_without_a_path_are_reported(moto, tmp_path):
    cases = {"empty": ["a//b"], "long": ["n" * 300], "twice": ["a+b", "a!2Bb"], "both": ["f", "f/g"], "up": ["..\\x"]}
    options = cli(tmp_path, moto, "p")
    for name, keys in cases.items():
        for key in ("ok", *keys):
            put(f"{moto}/tree/p/{name}/{quote(key)}", b"text " + key.encode())
        for command in (
            ["export", f"/local/{name}", tmp_path / name],
            ["grep", "text", f"/local/{name}"],
            ["cp", "-r", f"/local/{name}", f"/local/{name}2"],
        ):
            result = try_ragfs(*options, *command)
            assert result.returncode == PERMISSION and "ragfs-s3-unreadable-" in result.stderr, result
        assert read_files(tmp_path / name)["ok"] == "text ok"
    succeeds(*options, "mv", "/local/twice/a+b", "/local/twice/first")
    assert succeeds(*options, "cat", "/local/twice/first", "/local/twice/a+b") == "text a!2Bbtext a+b"


def test_a_file_and_a_directory_never_get_one_name(minio, tmp_path):
    files = {"d/sub/a": "a", "f": "f", "empty": "", "src/x": "x", **{f"many/{name}": "m" for name in "bcdeg"}}
    put_objects(minio, below("p", files))
    options = cli(tmp_path, minio, "p")
    for command in (
        "write ~/d x",
        "write --append ~/d/sub x",
        "touch ~/d",
        "write ~/f/x x",
        "write -p ~/empty/a/b x",
        "mkdir -p ~/f/a/b",
        "cp ~/src/x ~/f/x",
        "mv ~/src/x ~/f/x",
        "mv ~/src ~/f/a",
        "cp -r ~/src ~/f/a",
    ):
        assert try_ragfs(*options, *command.replace("~", "/local").split()).returncode == 8, command
    assert "reserve" in try_ragfs(*options, "write", "/local/n__XLDIR__", "x").stderr
    for config in (None, MEMORY_LOCKS):
        writes = [["write", path, "x"] for path in ("/local/d", "/local/f/x", "/local/f/a/b")]
        results, _ = module_calls(minio, "p", [*writes, ["ls", "/local"], *writes], config)
        assert len(errors(results)) == 2 * len(writes), results
    assert try_ragfs(*options, "cp", "-r", "-T", "/local/many", "/local").returncode == 8
    assert objects_below(minio, "p/") == {**files, **dict.fromkeys("bceg", "m"), "backend_meta.json": ""}


def test_moves_copies_and_appends_keep_the_encryption(minio, tmp_path):
    kinds = {
        "kms": {SSE: "aws:kms", f"{SSE}-aws-kms-key-id": f"arn:aws:kms:{KMS_KEY}"},
        "s3": {SSE: "AES256"},
        "plain": {"x-amz-storage-class": "REDUCED_REDUNDANCY"},
    }
    options = cli(tmp_path, minio, "p")
    for name, headers in kinds.items():
        assert send(minio, Request("PUT", f"/tree/p/{name}", {}, headers, b"x"))[0] == 200
        succeeds(*options, "write", "--append", f"/local/{name}", "y")
        succeeds(*options, "mv", f"/local/{name}", f"/local/a/{name}")
    succeeds(*options, "mv", "/local/a", "/local/b")
    succeeds(*options, "cp", "-r", "/local/b", "/local/c")
    for name, headers in kinds.items():
        _, stored, body = send(minio, Request("GET", f"/tree/p/c/{name}", {}, {}))
        assert body == b"xy" and headers.items() <= stored.items() and (SSE in stored) == (SSE in headers), stored


def test_backslashes_work_where_the_store_keeps_them(minio, tmp_path, monkeypatch):
    options = cli(tmp_path, minio, "p")
    succeeds(*options, "write", "/local/a\\b", "x")
    assert objects_below(minio, "p/") == {"a\\b": "x"}, "the key of upstream"
    use_keys(monkeypatch, session(minio, allow("GetObject", "tree/*"), allow("ListBucket", "tree")))
    assert succeeds(*options, "cat", "/local/a\\b") == "x"


def test_tenants_stay_apart_at_a_store_that_is_not_recognized(seaweedfs, tmp_path):
    files = {"a/own": "own", "a/d/f": "f", "b/secret": "secret"}
    put_objects(seaweedfs, below("p", files))
    (tmp_path / "tokens").write_text("tenant-token-0123456789 root=/l/a\n")
    os.chmod(tmp_path / "tokens", 0o600)
    token = {"Authorization": "Bearer tenant-token-0123456789"}

    def as_minio(request):
        status, headers, body = send(seaweedfs, request)
        return status, {**headers, "server": "MinIO"}, body

    for respond in (lambda request: send(seaweedfs, request), as_minio):
        with (
            endpoint(respond) as url,
            server(mounts=[s3_mount(url, "/l", prefix="p")], server={"tokens_file": f"{tmp_path}/tokens"}) as served,
        ):
            for path in ("/l/a/..\\b\\secret", "/l/a/d\\..\\..\\b/secret", "/l/a/d\\f", "/l/a/\\own"):
                for method, target, body in (
                    ("PUT", f"files?path={quote(path)}", "lost"),
                    ("GET", f"files?path={quote(path)}", None),
                    ("POST", f"rename?path={quote(path)}", json.dumps({"newPath": "/l/a/stolen"})),
                    ("POST", "rename?path=/l/a/own", json.dumps({"newPath": path})),
                    ("DELETE", f"files?path={quote(path)}&recursive=true", None),
                ):
                    assert served.request(method, f"/api/v1/{target}", body, token)[0] in (400, 404), (method, target)
            for path in ("own/below", "old.versions/f", ".uploads/f"):
                assert served.request("PUT", f"/api/v1/files?path=/l/a/{path}", "x", token)[0] in (400, 409), path
            assert served.request("GET", "/api/v1/files?path=/l/a/own", None, token)[2] == b"own"
        for key, text in files.items():
            assert send(seaweedfs, Request("GET", f"/tree/p/{key}", {}, {}))[2].decode() == text
