"""Large files and trees take bounded memory in the server and the CLI, and a failed transfer changes nothing."""

import contextlib
import hashlib
import json
import os
import random
import select
import subprocess
import threading
from pathlib import Path
from subprocess import PIPE

import pytest

from harness.command import CONFLICT, PROGRAM, ragfs, ragfs_json
from harness.config import agfs_config, local_mount, write_config
from harness.roots import make_tree
from harness.server import HOST, Server
from harness.support import rounds_until, wait_until

MIB = 1 << 20
BLOCK = random.Random(1).randbytes(MIB + 1)  # parts of the file then differ from each other
FILE = "/api/v1/files?path=/local/f"


def md5(blocks: int) -> str:
    digest = hashlib.md5()
    for _ in range(blocks):
        digest.update(BLOCK)
    return digest.hexdigest()


def file_md5(path: Path) -> str:
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "md5").hexdigest()


def spool_files(server: Server) -> int:
    count = 0
    for link in Path(f"/proc/{server.process.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            count += "ragfs-spool-" in os.readlink(link)
    return count


def begin_upload(server: Server, size: int, sent: int, target: str = FILE):
    sock = server.socket()
    sock.sendall(b"PUT %s HTTP/1.1\r\n%sContent-Length: %d\r\n\r\n" % (target.encode(), HOST, size))
    with contextlib.suppress(ConnectionError):  # the server may reject the upload first
        sock.sendall(b"x" * sent)
    return sock


def peak_mib(*arguments, output: Path, blocks: int = 0) -> int:
    """Runs the CLI with `blocks` times BLOCK in a pipe as its input, and returns its peak resident memory."""
    # A child inherits the peak of its parent, so a small process starts the command.
    wrapper = (
        "import resource, subprocess, sys; subprocess.run(sys.argv[1:], check=True); "
        "print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss, file=sys.stderr)"
    )
    command = ["/usr/bin/python3", "-S", "-c", wrapper, PROGRAM, *arguments]
    with open(output, "wb") as out, subprocess.Popen(command, stdin=PIPE, stdout=out, stderr=PIPE) as process:
        for _ in range(blocks):
            process.stdin.write(BLOCK)
        errors = process.communicate(timeout=300)[1]
    assert process.returncode == 0, errors
    return int(errors.split()[-1]) >> 10


def test_uploads_are_streamed():
    with Server({"max_request_body_bytes": "1MiB"}, arguments=["--durability", "none"]) as server:
        before = server.peak_memory_bytes()
        status, headers, _ = server.request("PUT", FILE, [BLOCK] * 80, {"Content-Length": 80 * len(BLOCK)})
        assert status == 200 and file_md5(server.data / "f") == md5(80)
        assert server.request("HEAD", FILE)[1]["ETag"] == headers["ETag"]
        for condition in ({"If-None-Match": "*"}, {"If-Match": '"other"'}):
            assert server.request("PUT", FILE, BLOCK, condition)[0] == 412
        # A chunked body, into a file that must be rewritten in place.
        os.link(server.data / "f", server.data / "link")
        tag = server.request("HEAD", FILE)[1]["ETag"]
        assert server.request("PUT", FILE, [BLOCK] * 70, {"If-Match": tag})[0] == 200
        assert file_md5(server.data / "link") == md5(70)
        assert server.peak_memory_bytes() - before < 48 * MIB
        # The cache sees the write.
        assert server.request("PUT", FILE + "2", b"old")[0] == 200
        assert server.request("GET", FILE + "2")[2] == b"old"
        assert server.request("PUT", FILE + "2", BLOCK * 2)[0] == 200
        assert server.request("GET", FILE + "2")[2] == BLOCK * 2
        assert spool_files(server) == 0
        for target in (FILE + "&append=true", FILE + "&offset=0", "/api/v1/files?path=/memfs/f"):
            with begin_upload(server, MIB + 1, 0, target) as sock:
                assert sock.recv(100).startswith(b"HTTP/1.1 413"), target


def test_unfinished_uploads_lock_and_change_nothing():
    limits = {"max_request_body_bytes": "1MiB", "max_spooled_bytes": "16MiB", "stall_timeout_ms": 3_600_000}
    with Server(limits) as server:
        with begin_upload(server, 12 * MIB + 1, 0) as sock:
            assert sock.recv(100).startswith(b"HTTP/1.1 413")
        with begin_upload(server, 12 * MIB, 11 * MIB) as stalled:
            assert wait_until(lambda: spool_files(server) == 1)
            assert server.request("PUT", FILE, b"meanwhile")[0] == 200
            # Together, the two uploads exceed max_spooled_bytes. One of them is rejected.
            with begin_upload(server, 12 * MIB, 8 * MIB) as second:
                answered = select.select([stalled, second], [], [], 60)[0]
                assert answered[0].recv(100).startswith(b"HTTP/1.1 503")
        assert wait_until(lambda: spool_files(server) == 0)
        assert server.request("GET", FILE)[2] == b"meanwhile" and os.listdir(server.data) == ["f"]
        assert wait_until(lambda: server.request("PUT", FILE, b"y" * 12 * MIB)[0] == 200), "the space is free again"


def test_without_a_temporary_directory_only_large_uploads_fail():
    with Server({"max_request_body_bytes": "1MiB"}, environment={"TMPDIR": "/proc/missing"}) as server:
        make_tree(server.data, {"f": b"old", **{f"d/{number:0200}": b"" for number in range(4000)}})
        assert server.request("PUT", FILE, BLOCK * 2)[0] == 500 and (server.data / "f").read_bytes() == b"old"
        assert wait_until(lambda: "TMPDIR" in server.stderr())
        assert len(server.json("GET", "/api/v1/directories?path=/local/d")[1]["files"]) == 4000


def test_a_full_disk_keeps_the_old_file(tmp_path):
    root = make_tree(tmp_path / "root", {"f": b"old"})
    (tmp_path / "source").write_bytes(BLOCK * 20)
    limited = ["bash", "-c", 'trap "" XFSZ; ulimit -f 10240; exec "$@"', "-"]
    assert ragfs("--root", root, "write", "/f", "--from", tmp_path / "source", prefix=limited, code=None).returncode
    with open(tmp_path / "source", "rb") as source:  # the temporary copy of a pipe fails too
        piped = ["bash", "-c", 'cat | "$@"', "-", *limited]
        assert "TMPDIR" in ragfs("--root", root, "write", "/f", prefix=piped, stdin=source, code=None).stderr
    assert os.listdir(root) == ["f"] and (root / "f").read_bytes() == b"old"


def check_cli_streams(root, folder: Path, blocks: int, limit_mib: int):
    options, output = ["--root", root, "--durability", "none"], folder / "output"
    base = peak_mib(*options, "write", "/small", "text", output=output)
    assert peak_mib(*options, "write", "/piped", output=output, blocks=blocks) - base < limit_mib
    assert peak_mib(*options, "cat", "/piped", output=folder / "copy") - base < limit_mib
    assert peak_mib(*options, "write", "/copied", "--from", folder / "copy", output=output) - base < limit_mib
    peak_mib(*options, "cat", "/copied", output=output)
    assert file_md5(output) == md5(blocks)
    ragfs(*options, "write", "/small", "--create-new", "--from", output, code=CONFLICT)
    peak_mib(*options, "cat", "/small", "/copied", "/small", "--offset", "1", "--size", str(17 * MIB), output=output)
    assert output.read_bytes() == b"ext" + (BLOCK * 18)[1 : 1 + 17 * MIB] + b"ext"


def test_cli_streams_local_files(tmp_path):
    check_cli_streams(make_tree(tmp_path / "root", {}), tmp_path, blocks=96, limit_mib=64)


@pytest.mark.full
def test_cli_streams_s3_objects(tmp_path, s3_root):
    check_cli_streams(s3_root, tmp_path, blocks=160, limit_mib=128)


def test_cat_fails_instead_of_mixing_versions(tmp_path):
    (tmp_path / "f").write_bytes(b"a" * 20 * MIB)
    with subprocess.Popen([PROGRAM, "--root", tmp_path, "cat", "/f"], stdout=PIPE, stderr=PIPE) as process:
        assert process.stdout.read(1) == b"a"
        (tmp_path / "f").write_bytes(b"b" * 21 * MIB)
        output, errors = process.communicate(timeout=300)
    assert process.returncode != 0 and b"changed" in errors and b"b" not in output


def two_mounts(folder: Path) -> list:
    """Returns the CLI's options for the mounts /a and /b, which are directories of `folder`."""
    mounts = [local_mount(make_tree(folder / name, {}), f"/{name}") for name in "ab"]
    write_config(folder / "config.yaml", agfs_config(mounts=mounts))
    return ["-c", folder / "config.yaml", "--durability", "none"]


def test_import_and_copy_across_mounts_are_streamed(tmp_path):
    options, output = two_mounts(tmp_path), tmp_path / "output"
    source = make_tree(tmp_path / "source", {"f": BLOCK * 80})
    base = peak_mib(*options, "write", "/a/small", "text", output=output)
    for command in (["import", source, "/a/d"], ["cp", "/a/d/f", "/b/new/f"], ["cp", "-r", "/a/d", "/b/d"]):
        assert peak_mib(*options, *command, output=output) - base < 48, command
    assert file_md5(tmp_path / "b/new/f") == file_md5(tmp_path / "b/d/f") == md5(80)


def test_copies_of_a_changing_file_mix_no_versions(tmp_path):
    options, stop = two_mounts(tmp_path), threading.Event()
    (tmp_path / "a/f").write_bytes(bytes(20 * MIB))

    def count():
        """The number at the end of the file is never ahead of the one at its start."""
        with open(tmp_path / "a/f", "r+b") as file:
            number = 0
            while not stop.wait(0.001):
                number += 1
                for offset in (0, 20 * MIB - 8):
                    os.pwrite(file.fileno(), number.to_bytes(8, "big"), offset)

    writer = threading.Thread(target=count)
    writer.start()
    try:
        for command in (["import", tmp_path / "a", "/b"], ["cp", "/a/f", "/b/f"]):
            errors = []
            for _ in rounds_until(lambda: errors):
                (tmp_path / "b/f").write_bytes(b"old")
                result = ragfs(*options, *command, code=None)
                copy = (tmp_path / "b/f").read_bytes()
                if result.returncode == 0:  # the writer was not scheduled
                    assert len(copy) == 20 * MIB and copy[-8:] <= copy[:8]
                else:
                    errors.append(result.stderr)
            assert "changed while" in errors[0] and copy[:8] == b"old", errors
    finally:
        stop.set()
        writer.join()


@pytest.mark.full
def test_grep_on_s3_keeps_its_order_across_batches(tmp_path, s3_root):
    deep = "/".join(["d" * 240] * 4)
    sizes = {"a": 1000, "a/z": 1000, "a-b": 20, "b": 20}
    names = [f"{deep}/{directory}/{number:03}" for directory, size in sizes.items() for number in range(size)]
    ragfs("--root", s3_root, "import", make_tree(tmp_path / "source", {name: name[-9:].encode() for name in names}))
    for cached_grep in (True, False):
        s3 = {"bucket": "tree", "prefix": "some/prefix"}
        mount = {"path": "/", "type": "s3fs", "s3": s3, "cached_grep": cached_grep}
        write_config(tmp_path / "config.yaml", agfs_config(mounts=[mount]))
        matches = ragfs_json("-c", tmp_path / "config.yaml", "grep", "[0-9]")["matches"]
        assert [match["content"] for match in matches] == [name[-9:] for name in names]


@pytest.mark.full
def test_walks_are_streamed(tmp_path):
    """Long paths make each result about 40 MiB with few files."""
    deep = "/".join(["d" * 250] * 7)
    names = [f"{deep}/{directory:02}/{number:03}" for directory in range(24) for number in range(500)]
    with Server(cache={"provider": "embedded", "embedded": {"dram_bytes": "2MiB"}}) as server:
        make_tree(server.data, dict.fromkeys(names, b"needle\n"))
        before = server.peak_memory_bytes()
        tree = server.json("GET", "/api/v1/tree?path=/local&node_limit=2000000")[1]
        assert [entry["rel_path"] for entry in tree["entries"] if not entry["info"]["isDir"]] == names
        assert tree["count"] == len(tree["entries"]) and not tree["truncated"]
        glob = server.json("GET", "/api/v1/glob?path=/local&pattern=**/???")[1]
        assert [entry["path"] for entry in glob["entries"]] == ["/local/" + name for name in names]
        assert server.peak_memory_bytes() - before < 24 * MIB
        assert wait_until(lambda: spool_files(server) == 0)

        options, output = ["--root", server.data, "--cache-size", "2MiB"], tmp_path / "output"
        base = peak_mib(*options, "ls", output=output)
        for command, key in ((["tree"], "entries"), (["glob", "**/*"], "entries"), (["grep", "needle"], "matches")):
            assert peak_mib(*options, "--json", *command, output=output) - base < 24, command
            assert len(json.loads(output.read_bytes())[key]) == (len(names) if key == "matches" else tree["count"])
        assert peak_mib(*options, "glob", "**/*", output=output) - base < 24


def test_a_long_tree_is_drawn_correctly(tmp_path):
    names = [f"{number:0250}" for number in range(2500)]
    make_tree(tmp_path, {f"{directory}/{name}": b"" for directory in "ab" for name in names})
    lines = [f"{'`' if name == names[-1] else '|'}-- {name}" for name in names]
    assert ragfs("--root", tmp_path, "tree").stdout.splitlines() == [
        "/",
        "|-- a/",
        *("|   " + line for line in lines),
        "`-- b/",
        *("    " + line for line in lines),
        "",
        "2 directories, 5,000 files",
    ]


def test_pages_of_a_listing_survive_changes():
    with Server() as server:
        make_tree(server.data, {"z": None, "Y": None, "a": b"", "B": b"", "b": b"", "c": b""})
        target = "/api/v1/directories?path=/local"
        complete = server.json("GET", target)[1]
        assert list(complete) == ["files"]
        names, token = [], ""
        while token is not None:
            page = server.json("GET", f"{target}&page_size=2&continuation_token={token}")[1]
            names.append([info["name"] for info in page["files"]])
            token = page["next_token"]
            assert server.request("DELETE", f"/api/v1/files?path=/local/{names[-1][-1]}")[0] == 200
        assert names == [["Y", "z"], ["a", "B"], ["b", "c"]]
        assert server.json("GET", target + "&continuation_token=zz")[0] == 400


def test_pages_of_a_glob_survive_changes():
    lasting = ["a/x", "a/y", "a-b", "a.md", "b", "c", "z", "\u00e9"]  # in walk order, although '-' and '.' precede '/'
    with Server() as server:
        make_tree(server.data, {"a": None, **dict.fromkeys(lasting, b"")})
        for page_size, change in ((1, "PUT"), (3, "PUT"), (1, "DELETE")):
            target = f"/api/v1/glob?path=/local&pattern=**/*&page_size={page_size}&continuation_token="
            names, token = [], ""
            while token is not None and len(names) < 100:
                page = server.json("GET", target + token)[1]
                names += [entry["rel_path"] for entry in page["entries"]]
                token = page["next_token"]
                if change == "PUT":  # before the position of the token
                    assert server.request("PUT", f"/api/v1/files?path=/local/0-{99 - len(names)}", b"")[0] == 200
                elif token and names[-1] != "a":  # the entry that the token names
                    assert server.request("DELETE", f"/api/v1/files?path=/local/{names[-1]}")[0] == 200
            assert [name for name in names if not name.startswith("0-")] == ["a", *lasting]
            assert len(names) == len(set(names))
