"""The requests that cold reads send to S3, with default settings."""

import json
import os
import subprocess
import time

import pytest

from harness.command import PROGRAM, ragfs, ragfs_json
from harness.config import HITS_OPTION, agfs_config, local_mount, write_config
from harness.roots import make_tree
from harness.server import Server
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.support import wait_until

pytestmark = pytest.mark.integration


def counter(server, name: str) -> int:
    return server.cache_stats()["counters"][name]


def test_ls_and_tree_prefetch_abstracts_concurrently(s3_root, sent, tmp_path):
    abstracts = {
        "ls": [f"ls/d{i}/.abstract.md" for i in range(6)],
        "tree": [f"tree/{name}/.abstract.md" for name in ("a", "a/b", "a/b/c", "d")],
    }
    tree = {name: name.encode() for names in abstracts.values() for name in names}
    source = make_tree(
        tmp_path / "source", {**tree, "tree/bare/page.md": b"", "tree/page.md": b"page", "ls/d0/.overview.md": b""}
    )
    ragfs("--root", s3_root, "import", source, "/")
    sent.clear()
    ragfs("--root", s3_root, "ls", "/ls")
    assert not sent.of("GET", ".md"), "a single command does not prefetch"
    with Server.of("--root", s3_root) as server:
        for route, directory in (("directories", "ls"), ("tree", "tree")):
            filled, names = counter(server, "prefetch_filled"), abstracts[directory]
            gathered = sent.gather(".abstract.md", len(names))
            server.fetch(f"/api/v1/{route}?path=/{directory}")
            assert gathered.wait(60), sent
            assert wait_until(lambda: counter(server, "prefetch_filled") == filled + len(names))
            assert sorted(sent.of("GET", ".md")) == sorted(f"/tree/some/prefix/{name}" for name in names)
            transferred = counter(server, "bytes_from_backend")
            for name in names:
                assert server.fetch(f"/api/v1/files?path=/{name}") == name
            assert counter(server, "bytes_from_backend") == transferred, "the reads only check the abstracts"
            sent.clear()
        assert server.fetch("/api/v1/files?path=/tree/page.md") == "page"
        assert [path for _, path, _ in sent if not path.endswith(("epoch", "health"))] == [
            "/tree/some/prefix/tree/page.md"
        ], "a listed file costs one GET"
    with Server.of("--root", source) as server:
        server.fetch("/api/v1/directories?path=/ls")
        assert counter(server, "prefetch_triggered") == 0, "a local directory is not prefetched"


def test_grep_and_warm_adapt_to_the_latency(s3_root, sent, tmp_path):
    tree = {f"{top}/d{i % 4}/{i}.md": b"needle\n" for top in ("grep", "warm") for i in range(40)}
    ragfs("--root", s3_root, "import", make_tree(tmp_path / "source", tree), "/")
    with Server.of("--root", s3_root, *HITS_OPTION) as server:
        sent.gather(".md", 40, latency_s=0.02)
        server.fetch("/api/v1/stat?path=/grep")
        gathered = sent.gather(".md", 40, latency_s=0.02)
        found = json.loads(server.fetch("/api/v1/grep", {"path": "/grep", "pattern": "needle", "recursive": True}))
        assert len(found["matches"]) == 40 and gathered.is_set()
        assert len([path for _, path, _ in sent if not path.endswith((".md", "epoch", "health"))]) == 1, "one listing"

        gathered = sent.gather(".md", 40, latency_s=0.6)  # long enough for the bar to appear
        controller, terminal = os.openpty()
        with open(controller, "rb", buffering=0) as shown, open(terminal, "wb"):
            printed = subprocess.check_output(
                [PROGRAM, "--root", s3_root, "cache", "warm", "/warm"],
                text=True,
                stderr=terminal,
                env={**os.environ, "TERM": "xterm"},
            )
            os.write(terminal, b"end")
            bar = b""
            while not bar.endswith(b"end"):
                bar += shown.read(4096)
        assert b"[############] loading 40 of 40 (100%)" in bar
        assert "40 files: 0 already cached, 40 read (280 B)" in printed and gathered.is_set()
        sent.hold = None
        sent.clear()
        assert server.fetch("/api/v1/files?path=/warm/d3/39.md") == "needle\n" and not sent.of("GET", ".md")


def is_listing(path: str) -> bool:
    return path.rstrip("/") == "/tree"


def test_warm_visits_each_file_of_several_mounts_once(s3_root, sent, tmp_path):
    """Slow listings make the command take several steps. The names sort differently as paths and as components."""
    names = ["a/b/f", "a/b.md", "a/b-c/f", "a/c", "a.md", "a-b/.hidden", "z/f"]
    source = make_tree(tmp_path / "source", {**dict.fromkeys(names, b"x"), "large": bytes(5000), "empty": None})
    ragfs("--root", s3_root, "import", source, "/")
    s3 = {"bucket": "tree", "prefix": "some/prefix", "endpoint": os.environ["AWS_ENDPOINT_URL"]}
    mounts = [
        {"path": "/m/s3", "type": "s3fs", "s3": s3},
        {"path": "/m/queue", "type": "queuefs", "queue": {"db_path": ":memory:"}},
        local_mount("source", "/m/local"),
    ]
    config = tmp_path / "ragfs.yaml"
    write_config(config, agfs_config(mounts=mounts, cache={"max_file_size_bytes": 4096}))
    with Server.of("-c", config) as server:
        # A step lasts 0.5 s after its first listing, or as long as that took. Each listing is slower than that.
        began = time.monotonic()
        sent.hold = lambda _method, path: time.sleep(is_listing(path) * (0.6 + time.monotonic() - began))
        step = json.loads(server.fetch("/api/v1/cache/warm", {"path": "/m/s3", "load": "listings"}))
        assert step["next_token"] and 0 < step["keys"] < len(names) and not sent.of("GET", ".md")
        sent.hold = lambda _method, path: time.sleep(is_listing(path) * 0.6)
        ragfs("-c", config, "cache", "flush")
        report = ragfs_json("-c", config, "cache", "warm", "/m")
        assert (report["keys"], report["read"], report["skipped"]) == (2 * len(names), 2 * len(names), 2)
        sent.hold = None
        assert ragfs_json("-c", config, "cache", "warm", "/m/s3/a.md")["cached"] == 1
        assert "/m/s3/none" in ragfs("-c", config, "cache", "warm", "/m/s3/none", code=1).stderr


def test_written_and_large_files_need_few_requests(s3_root, sent, tmp_path):
    files = {f"d/{i}.md": f"written {i}".encode() for i in range(5)}
    large = os.urandom(9 << 19).hex()  # 9 MiB
    source = make_tree(tmp_path / "source", {**files, "large.txt": large.encode()})
    options = ["--root", s3_root, "--cache-dir", tmp_path / "cache"]
    # The process that creates the epoch appends its first mark after 500 ms, and stores no write that overlaps it.
    ragfs(*options, "write", "/first", "creates the epoch")
    sent.hold = lambda method, _: time.sleep(0.7 if method == "PUT" else 0)
    ragfs(*options, "import", source, "/")
    ragfs(*options, "write", "/single.md", "single")
    sent.hold = None
    sent.clear()
    assert ragfs(*options, "cat", "/large.txt").stdout == large and len(sent.of("GET", "large.txt")) == 2
    with Server.of(*options, *HITS_OPTION) as server:
        for name, content in {**files, "single.md": b"single"}.items():
            assert server.fetch(f"/api/v1/files?path=/{name}") == content.decode()
        assert not sent.of("GET", ".md"), "the disk tier has the files that earlier processes wrote"
        sent.clear()
        assert server.fetch("/api/v1/files?path=/large.txt") == large
        # The blocks that `cat` stored are read again if the file was only seconds old.
        assert len(sent.of("GET", "large.txt")) <= 2 and len(sent.of("HEAD", "large.txt")) <= 1
