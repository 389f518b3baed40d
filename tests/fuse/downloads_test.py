"""Downloads through every interface: after an outside overwrite, and from the fills of another process."""

import hashlib
import json
import os
import subprocess
import time
import urllib.request

import pytest

from harness.command import PROGRAM
from harness.config import HITS, agfs_config, local_mount, write_config
from harness.demo_nodes import Node, Site
from harness.module_process import ModuleProcess
from harness.s3_deployed import put_objects
from harness.s3_servers import KEY, SECRET
from harness.support import run

pytestmark = pytest.mark.integration
MIB = 1 << 20


@pytest.fixture
def site(tmp_path, s3_root):
    with Site(tmp_path, PROGRAM) as made:
        made.variables = {**os.environ, "TOKENS": made.variables["TOKENS"], "RAGFS_TOKEN": made.token}
        made.mount = {"path": "/", "type": "s3fs", "s3": {"bucket": "tree", "prefix": "prefix"}, **HITS}
        yield made


def in_redis(redis) -> dict:
    return {
        "provider": "redis",
        "operation_timeout_ms": 30_000,
        "redis": {"endpoints": [f"redis://127.0.0.1:{redis.port}"]},
    }


def send(node: Node, route: str, method: str = "GET", body: dict | None = None, **headers) -> bytes:
    headers = {name.replace("_", "-"): text for name, text in headers.items()}
    headers |= {"Authorization": f"Bearer {node.site.token}", "Content-Type": "application/json"}
    request = urllib.request.Request(
        f"http://127.0.0.1:{node.port}/api/v1/{route}", body and json.dumps(body).encode(), headers, method=method
    )
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=120) as reply:
        return reply.read()


def md5(data: bytes) -> str:
    return hashlib.md5(data).hexdigest()


def through_handle(node: Node, path: str, route: str) -> str:
    handle = json.loads(send(node, f"handles/open?path={path}", "POST"))["handle_id"]
    return md5(send(node, f"handles/{handle}/{route}"))


# Each returns the MD5 of a file.
DOWNLOADS = {
    "get": lambda node, path: md5(send(node, f"files?path={path}")),
    "stream": lambda node, path: md5(send(node, f"files?path={path}&stream=true")),
    "suffix": lambda node, path: md5(send(node, f"files?path={path}", Range="bytes=-99999999")),
    "condition": lambda node, path: md5(send(node, f"files?path={path}", If_None_Match='"other"')),
    "resumed": lambda node, path: md5(send(node, f"files?path={path}", Range="bytes=0-9", If_Range='"other"')),
    "handle": lambda node, path: through_handle(node, path, "read?size=-1"),
    "handle_stream": lambda node, path: through_handle(node, path, "stream"),
    "digest": lambda node, path: json.loads(send(node, "digest", "POST", {"path": path, "algorithm": "md5"}))["digest"],
}


@pytest.mark.parametrize("provider", ["embedded", pytest.param("redis", marks=pytest.mark.full)])
def test_first_download_after_an_outside_overwrite_is_whole(tmp_path, minio, s3_root, redis, site, mount, provider):
    old, new = os.urandom(20 * MIB), os.urandom(19 * MIB)
    names = [*DOWNLOADS, "cli", "fuse", "python"]

    def overwrite(data: bytes, names: list[str]) -> None:
        (tmp_path / "body").write_bytes(data)
        run(
            [
                "curl",
                "--silent",
                "--fail",
                "--aws-sigv4",
                "aws:amz:us-east-1:s3",
                "--user",
                f"{KEY}:{SECRET}",
                "--header",
                "x-amz-content-sha256: UNSIGNED-PAYLOAD",
                "--upload-file",
                tmp_path / "body",
                f"{minio}/tree/prefix/{{{','.join(names)}}}",
            ]
        )

    overwrite(old, names)
    time.sleep(2)  # the version of a younger file confirms nothing
    node = Node(site, "node", in_redis(redis) if provider == "redis" else {}).ready()
    m = mount(["-c", node.config], env=site.variables)
    tree = ["-c", node.config] if provider == "redis" else ["--root", s3_root, "--cache-dir", tmp_path / "cache"]
    cat = [PROGRAM, *tree, "cat", "/cli"]

    for name, download in DOWNLOADS.items():
        send(node, f"files?path=/{name}&size={8 * MIB}")
        overwrite(new, [name])
        assert download(node, f"/{name}") == md5(new), name

    subprocess.check_output([*cat, "--size", str(16 * MIB)], env=site.variables)
    overwrite(new, ["cli"])
    assert md5(subprocess.check_output(cat, env=site.variables)) == md5(new)

    with open(m / "fuse", "rb", 0) as file:
        file.read(10)
    overwrite(new, ["fuse"])
    assert md5((m / "fuse").read_bytes()) == md5(new)

    settings = {"endpoint": minio, "region": "us-east-1", "access_key_id": KEY, "secret_access_key": SECRET}
    with ModuleProcess("s3fs", site.mount["s3"] | settings | HITS) as module:
        module("read", "/local/python", 0, 8 * MIB)
        overwrite(new, ["python"])
        assert md5(module("read", "/local/python")) == md5(new)


@pytest.mark.parametrize("backend", ["s3", "sqlite", "local"])
def test_shared_hit_needs_no_backend_request(tmp_path, redis, site, local_root, backend):
    site.mount = {
        "s3": site.mount,
        "local": local_mount(local_root, "/"),
        "sqlite": {"path": "/", "type": "sqlfs", "sql": {"db_path": f"{tmp_path}/db"}},
    }[backend]
    others = {
        "head": lambda node, path: send(node, f"files?path={path}", "HEAD"),
        "range": lambda node, path: send(node, f"files?path={path}", Range="bytes=1-2"),
        "stat": lambda node, path: send(node, f"stat?path={path}"),
        "batch": lambda node, path: send(node, "read_many", "POST", {"paths": [path]}),
    }
    calls = DOWNLOADS | others
    groups = [site.add_files(len(calls), size) for size in ([100] if backend == "local" else [100, MIB + 1])]
    a, b = (Node(site, name, in_redis(redis)).healthy() for name in "ab")
    b.read(site.add_files(1))
    for files in groups:
        a.read(files)
        needed = {}
        for (name, call), (path, content) in zip(calls.items(), files.items()):
            before = b.backend_requests()
            assert call(b, path) == md5(content) or name in others
            needed[name] = b.backend_requests() - before
        # Opening a handle resolves the symbolic links of a local path.
        assert needed == {name: int(backend == "local" and name.startswith("handle")) for name in calls}


@pytest.mark.parametrize("encrypted", [False, pytest.param(True, marks=pytest.mark.full)])
def test_mount_shares_hits_too(redis, s3, site, mount, encrypted):
    agfs = {
        "mounts": [site.mount],
        "cache": in_redis(redis),
        **({"encryption": {"root_key_env": "ROOT_KEY"}} if encrypted else {}),
    }
    write_config(site.home / "ragfs.yaml", agfs_config(**agfs))
    m = mount(["-c", site.home / "ragfs.yaml"], env={**s3.env, "ROOT_KEY": "ab" * 32})
    for name, text in ("small", "x"), ("large", "x" * 2 * MIB):
        run([*m.program, "write", f"/{name}"], stdin=text, env=m.env)
        m.ragfs("cat", f"/{name}")
        s3.requests.clear()
        assert (m / name).read_text() == text
        assert [method for method, path, _ in s3.requests if path.endswith(name)] == []


def test_each_open_checks_its_file_once_with_default_settings(minio, s3, s3_root, mount):
    m = mount(s3_root, env=s3.env)
    (m / "first").write_text("creates the epoch")
    for name, size in ("small", 3), ("large", 3 * MIB):
        os.listdir(m / ".")
        put_objects(minio, {f"prefix/{name}": "o" * size})
        time.sleep(2 * (name == "large"))  # the version of a younger large file confirms nothing
        with open(m / name) as kept_open:
            assert kept_open.read() == "o" * size
            s3.requests.clear()
            assert (m / name).read_text() == "o" * size
            assert [method for method, path, _ in s3.requests if path.endswith(name)] == ["GET"]
            put_objects(minio, {f"prefix/{name}": "n" * size})
            assert (m / name).read_text() == "n" * size


def test_warm_requests_with_default_settings(minio, s3, s3_root, mount):
    names = [f"d{number % 2}/f{number}" for number in range(8)]
    put_objects(minio, {f"prefix/{name}": "text" for name in names})
    m = mount(s3_root, env=s3.env)

    def second_run_of(command: list) -> list[tuple[str, str]]:
        for _ in range(2):
            s3.requests.clear()
            run(command)
        return [(method, path) for method, path, _ in s3.requests if ".ragfs-s3-" not in path]

    assert second_run_of(["find", m.path, "-size", "+0"]) == []
    assert second_run_of(["cat", *(m / name for name in names)]) == [("GET", f"/tree/prefix/{name}") for name in names]


def test_a_file_in_a_new_directory_is_found_with_default_settings(minio, s3, s3_root, mount):
    m = mount(s3_root, env=s3.env)
    (m / "first").write_text("creates the epoch")
    assert os.listdir(m / ".") == ["first"] and not (m / "new/deep/file").exists()
    put_objects(minio, {"prefix/new/deep/file": "text"})
    assert (m / "new/deep/file").read_text() == "text"
