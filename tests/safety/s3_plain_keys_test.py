"""With an s3:// URL, a new key is the file's name. Escaped keys stay, and so do the keys in OpenViking's storage."""

import threading
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import pytest

from harness.command import PERMISSION, ragfs, succeeds, try_ragfs
from harness.deployed import read_files, write_files
from harness.s3_deployed import allow, below, cli, objects_below, put_objects, session, use_keys
from harness.s3_deviations import drops_final_slash
from harness.s3_deployed import send
from harness.s3_proxy import DENIED, S3Proxy
from harness.server import Server
from harness.shared_minio import minio as minio

pytestmark = pytest.mark.integration

ROOT = ["--root", "s3://tree/p"]
NEW = {name: f"text of {name}" for name in ("C++.md", "t=2013-01-01%2005%3A00/0.csv", "@a/b#/c?/d+/e%", "x/y z@")}
EXISTS = 8


@pytest.fixture(autouse=True)
def environment(minio, monkeypatch):
    use_keys(monkeypatch)
    monkeypatch.setenv("AWS_ENDPOINT_URL", minio)


def run(*commands: str) -> None:
    for command in commands:
        succeeds(*ROOT, *command.split())


def test_new_keys_are_the_names(minio, tmp_path):
    write_files(tmp_path / "in", NEW)
    succeeds(*ROOT, "import", tmp_path / "in", "/in")
    run("cp -r /in /c+p", "mv /in /m@ved", "mkdir /e+", "write /w+ a", "cp /w+ /c+", "mv /w+ /m+", "touch /t+")
    run("write /a!2Bb other", "write /%2e%2e other")
    expected = {**below("c+p", NEW), **below("m@ved", NEW), "e+/": "", "c+": "a", "m+": "a", "t+": ""}
    stored = objects_below(minio, "p/")
    assert expected.items() <= stored.items()
    assert {key for key in stored.keys() - expected.keys() if key[-1] != "/"} == {"a!212Bb", "!252e!252e"}
    assert not [key for key in stored if key[-1] == "/" and "!" in key]
    for number, (options, mount) in enumerate(((ROOT, ""), (cli(tmp_path, minio, "p"), "/local"))):
        succeeds(*options, "export", f"{mount}/m@ved", tmp_path / str(number))
        assert read_files(tmp_path / str(number)) == NEW
    run("rm /e+", "rm /m+", "rm /t+", "rm -r /c+p", "rm -r /m@ved")
    assert objects_below(minio, "p/").keys() == {"c+", "a!212Bb", "!252e!252e"}


def test_escaped_keys_keep_their_names(minio, tmp_path):
    old = {"C!2B!2B.md": "old", "d!2B/": "", "d!2B/a!40": "old", "d!2B/b": "old", "e!2B/": "", "f!23": "old"}
    put_objects(minio, below("p", old))
    write_files(tmp_path / "in", {"d+/b": "imported", "d+/c#": "imported"})
    succeeds(*ROOT, "import", tmp_path / "in")
    run("write /C++.md new", "write --append /C++.md er", "cp /C++.md /d+/a@", "write /d+/n new", "mv /d+/n /f#")
    for command in ("write --create-new /C++.md x", "mkdir /C++.md", "mkdir /e+", "write /e+ x", "write /f#/x x"):
        assert try_ragfs(*ROOT, *command.split()).returncode == EXISTS, command
    changed = {"C!2B!2B.md": "newer", "d!2B/a!40": "newer", "d!2B/b": "imported", "f!23": "new"}
    assert objects_below(minio, "p/") == {**old, **changed, "d+/c#": "imported"}
    assert succeeds(*ROOT, "ls", "/d+").split() == ["a@", "b", "c#"]
    assert len(succeeds(*ROOT, "grep", "imported", "/").splitlines()) == 2
    run("rm /e+", "mv /d+ /e+", "mv /C++.md /D++.md", "rm /f#")
    assert objects_below(minio, "p/").keys() == {"D++.md", "e+/", "e+/a!40", "e+/b", "e+/c#"}
    run("rm /e+/a@ /e+/b /e+/c#", "rm /e+")
    assert objects_below(minio, "p/").keys() == {"D++.md"}


def test_the_cache_follows_a_file_under_either_spelling(minio, tmp_path):
    configured = cli(tmp_path, minio, "p")
    with Server.of(*ROOT) as server:

        def read(path: str) -> bytes:
            return server.request("GET", f"/api/v1/files?path={quote(path)}")[2]

        def names() -> list:
            return [entry["name"] for entry in server.json("GET", "/api/v1/directories?path=/d%2B")[1]["files"]]

        server.succeed("PUT", "/api/v1/files?path=/d%2B/a%2B", b"first")
        assert (read("/d+/a+"), names()) == (b"first", ["a+"])
        succeeds(*configured, "write", "/local/d+/a+", "second")
        succeeds(*configured, "write", "/local/d+/b+", "configured")
        assert (read("/d+/a+"), names()) == (b"second", ["a+", "b+"])
        assert objects_below(minio, "p/") == {"d+/a+": "second", "d!2B/b!2B": "configured"}

        put_objects(minio, {"p/d!2B/a!2B": "escaped"})
        assert read("/d+/a+") == b"escaped"
        server.succeed("PUT", "/api/v1/files?path=/d%2B/a%2B", b"third")
    assert objects_below(minio, "p/") == {"d+/a+": "second", "d!2B/a!2B": "third", "d!2B/b!2B": "configured"}


def test_only_one_spelling_is_created_exclusively(minio, tmp_path, monkeypatch):
    is_creating, has_checked = threading.Event(), threading.Event()

    def hold_the_put(request, forward):
        if request.method == "PUT" and request.path.endswith("/a%2B"):
            is_creating.set()
            has_checked.wait(1)  # the other command can only pass its check if it does not wait for this one
        elif request.method == "PUT" and request.path.endswith("/a%212B"):
            has_checked.set()
        return forward(request)

    with S3Proxy(minio, hold_the_put) as proxy, ThreadPoolExecutor() as pool:
        monkeypatch.setenv("AWS_ENDPOINT_URL", proxy.url)
        first = pool.submit(run, "write --create-new /a+ first")
        assert is_creating.wait(60)
        ragfs(*cli(tmp_path, proxy.url, "p"), "write", "--create-new", "/local/a+", "second", code=EXISTS)
        first.result()
    assert objects_below(minio, "p/") == {"a+": "first"}


def test_keys_in_openvikings_storage_stay_escaped(minio, tmp_path):
    write_files(tmp_path / "in", {"backend_meta.json": "", "a/resources/C++.md": "x", "a/resources/@t/b": "x"})
    succeeds("--root", "s3://tree/p/v+", "import", tmp_path / "in")  # the restore of the backup guide
    succeeds("--root", "s3://tree/p/v+/a/resources", "write", "/in+", "x")
    run("write /v+/a/resources/above+ x", "write /out/d+/f+ x", "mv --accept-stale-index /out /v+/a/resources/m+")
    stored = {key.removeprefix("v+/a/resources/") for key in objects_below(minio, "p/") if key[-1] != "/"}
    assert stored == {"v+/backend_meta.json", "C!2B!2B.md", "!40t/b", "in!2B", "above!2B", "m!2B/d!2B/f!2B"}


def test_an_interrupted_move_is_finished_under_its_spelling(minio, tmp_path, monkeypatch):
    is_failing = True

    def keep_the_sources(request, forward):
        return DENIED if is_failing and b"/from" in request.body else forward(request)

    put_objects(minio, {f"p/from{number}/{name}": name for number in "12" for name in "ab"})
    with S3Proxy(minio, keep_the_sources) as proxy:
        monkeypatch.setenv("AWS_ENDPOINT_URL", proxy.url)
        configured = cli(tmp_path, proxy.url, "p")
        ragfs(*configured, "mv", "/local/from1", "/local/to1+", code=PERMISSION)
        ragfs(*ROOT, "mv", "/from2", "/to2+", code=PERMISSION)
        is_failing = False
        run("mv /from1 /to1+")
        succeeds(*configured, "mv", "/local/from2", "/local/to2+")
    assert objects_below(minio, "p/") == {"to1!2B/a": "a", "to1!2B/b": "b", "to2+/a": "a", "to2+/b": "b"}


def test_a_plain_directory_is_removed_with_its_placeholder(minio, monkeypatch):
    with S3Proxy(minio, lambda request, _: drops_final_slash(request, lambda sent: send(minio, sent))) as proxy:
        monkeypatch.setenv("AWS_ENDPOINT_URL", proxy.url)
        run("mkdir /d+")
        assert succeeds(*ROOT, "ls", "/").split() == ["d+/"]
        run("rm /d+")
        assert succeeds(*ROOT, "ls", "/") == ""


def test_credentials_that_cannot_read_hide_no_write(minio, monkeypatch):
    put_objects(minio, {"p/a!2B": "old"})
    use_keys(monkeypatch, session(minio, allow("PutObject", "tree/*")))
    run("write /a+ new")
    assert objects_below(minio, "p/") == {"a!2B": "new"}


def test_other_names_cost_no_request(minio, tmp_path, monkeypatch):
    def requests(options: list, top: str) -> list:
        proxy.requests.clear()
        for command in ("mkdir ~", "write --create-new ~/a x", "cp ~/a ~/b", "cat ~/b", "mv ~ ~2", "rm -r ~2"):
            succeeds(*options, *command.replace("~", top).split())
        # The HEAD after a write depends on the time.
        return sorted(sent[:2] for sent in proxy.requests if ".ragfs-s3-" not in sent.path and sent.method != "HEAD")

    with S3Proxy(minio) as proxy:
        monkeypatch.setenv("AWS_ENDPOINT_URL", proxy.url)
        assert requests(ROOT, "/d") == requests(cli(tmp_path, proxy.url, "p"), "/local/d")
