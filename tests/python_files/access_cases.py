"""The options and calls that users know from s3fs."""

import io
import json
import os
import pickle
import subprocess
import sys
import traceback
import zipfile
from types import SimpleNamespace

import fsspec
import pytest
from case_fixtures import fs, root  # noqa: F401 (fixtures)

from harness.s3_deployed import allow, put_objects, send, session
from harness.s3_proxy import Request, S3Proxy
from harness.support import wait_until

STORE = os.environ["AWS_ENDPOINT_URL"]
KEYS = {"key": os.environ["AWS_ACCESS_KEY_ID"], "secret": os.environ["AWS_SECRET_ACCESS_KEY"]}


def ragfs_fs(root: str, **options):
    return fsspec.filesystem("ragfs", root=root, **options)


def upload(root: str, name: str, text: str) -> None:
    """Writes as a program that does not use RAGFS."""
    put_objects(STORE, {f"{root.removeprefix('s3://tree/')}/{name}": text})


def read_only_keys() -> dict:
    keys = session(STORE, allow("GetObject ListBucket", "tree*"))
    return {"key": keys["AccessKeyId"], "secret": keys["SecretAccessKey"], "token": keys["SessionToken"]}


def test_the_options_precede_the_environment(root, tmp_path, monkeypatch):
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "credentials"))
    (tmp_path / "credentials").write_text(
        "[mine]\naws_access_key_id={key}\naws_secret_access_key={secret}".format(**KEYS)
    )
    with S3Proxy(STORE) as proxy:
        ragfs_fs(f"{root}/a", endpoint_url=proxy.url, **KEYS).pipe("/f", b"a")
        ragfs_fs(f"{root}/b", profile="mine").pipe("/f", b"b")
        assert {request.path[-3:] for request in proxy.requests if request.path.endswith("/f")} == {"a/f"}
        fsspec.get_filesystem_class("ragfs").clear_instance_cache()
    assert pickle.loads(pickle.dumps(ragfs_fs(root, **KEYS))).cat("/*/f") == {"/a/f": b"a", "/b/f": b"b"}


def test_each_object_has_the_rights_of_its_own_keys(root):
    reader = ragfs_fs(root, **read_only_keys())
    assert not reader.exists("/a")
    writer = ragfs_fs(root, **KEYS)
    writer.pipe("/a", b"1")
    assert reader.cat("/a") == b"1" and writer.stats()["mode"] == "host"
    with pytest.raises(PermissionError):
        reader.pipe("/a", b"2")
    assert writer.ls("/") and writer.cat("/a") == b"1"
    for stranger in (ragfs_fs(root, anon=True), ragfs_fs(root, key=KEYS["key"], secret="wrong")):
        for call in (stranger.cat, stranger.info):
            with pytest.raises(PermissionError):
                call("/a")


def test_anon_reads_a_public_bucket():
    statement = allow("GetObject ListBucket", "public*") | {"Principal": "*"}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]}).encode()
    for path, query, body in (("/public", {}, b""), ("/public", {"policy": ""}, policy), ("/public/d/a", {}, b"a")):
        assert send(STORE, Request("PUT", path, query, {}, body))[0] in (200, 204)
    assert ragfs_fs("s3://public", anon=True).cat("/d/*") == {"/d/a": b"a"}


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"key": "id"}, "key and secret must be given together"),
        ({"secret": "HIDDEN"}, "key and secret must be given together"),
        ({"token": "HIDDEN"}, "token needs both"),
        ({"key": "id", "secret": "HIDDEN", "anon": True}, "anon sends no key"),
        ({"key": "", "secret": ""}, "key is empty"),
        ({"key": "id", "secret": b"HIDDEN"}, "secret must be a str"),
        ({"key": "id", "secret": "HIDDEN\n"}, "line break"),
        ({"key": "id", "secret": "HIDDEN", "shared": "yes"}, "shared must be True or False"),
        ({"key": "id", "secret": "HIDDEN", "root": "."}, "need an s3:// URL in root"),
        ({"endpoint_url": STORE.replace("//", "//id:HIDDEN@")}, "credentials have their own keys"),
        ({"profile": "missing"}, 'profile "missing" is neither'),
        ({"shared": True, "exclusive": True}, "no effect"),
        ({"shared": True, "content_revalidate_ms": 5}, "no effect"),
    ],
)
def test_wrong_options_show_no_secret(root, capfd, options, message):
    with pytest.raises((ValueError, TypeError), match=message) as raised:
        ragfs_fs(**{"root": root} | options)
    assert "HIDDEN" not in "".join((*traceback.format_exception(raised.value), *capfd.readouterr()))


def test_a_rejected_secret_is_shown_nowhere(root, capfd):
    fs = ragfs_fs(root, key="id", secret="HIDDEN", token="HIDDEN")
    with pytest.raises(OSError) as raised:
        fs.cat("/a")
    texts = repr(fs), repr(raised.value), repr(fs.stats()), fs.to_json(include_password=False), *capfd.readouterr()
    assert "HIDDEN" not in "".join(texts)
    assert fsspec.AbstractFileSystem.from_json(fs.to_json()) == fs


def test_json_without_passwords_has_none_in_a_url(fs):
    for name, url, shown in (
        ("root", "postgres://me:HID@DEN@host/db", "postgres://me@host/db"),
        ("root", "mysql://me@host/db?password=HIDDEN&port=1", "mysql://me@host/db?port=1"),
        ("cache", "redis://HIDDEN@host", "redis://host"),
    ):
        fs.storage_options = {name: url}
        assert fs.to_dict(include_password=False)[name] == shown


@pytest.mark.parametrize("options", [{}, {"exclusive": True}, {"content_revalidate_ms": 60_000}])
def test_a_refresh_shows_the_files_of_other_programs(root, options):
    fs = ragfs_fs(root, **options)
    fs.pipe("/d/a", b"")
    refreshes = (
        lambda _: fs.invalidate_cache(),
        lambda _: fs.invalidate_cache("ragfs:///d"),
        fs.invalidate_cache,
        lambda _: fs.ls("/d", refresh=True),
        lambda _: fs.find("/d", refresh=True),
        lambda path: fs.info(path, refresh=True),
        lambda path: fs.exists(path, refresh=True),
    )
    for number, refresh in enumerate(refreshes):
        path = f"/d/{number}"
        assert path not in fs.ls("/d", detail=False) and not fs.exists(path)
        upload(root, path[1:], "new")
        refresh(path)
        assert path in fs.ls("/d", detail=False) and fs.cat(path) == b"new"
    upload(root, "d/0", "newer")
    fs.invalidate_cache("/d")
    assert fs.size("/d/0") == 5 and fs.cat("/d/0") == b"newer"


@pytest.mark.parametrize("options", [{}, {"exclusive": True}, {"content_revalidate_ms": 60_000}])
@pytest.mark.parametrize("limit", [{"use_listings_cache": False}, {"listings_expiry_time": 0}])
def test_without_a_cache_of_listings_every_call_shows_them(root, options, limit):
    fs = ragfs_fs(root, **options, **limit)
    fs.pipe("/d/a", b"")
    looks = (
        lambda path: path in fs.ls("/d", detail=False),
        lambda path: path[3:] in next(fs.walk("/d"))[2],
        lambda path: path in fs.glob("/d/*"),
        fs.exists,
    )
    for number, shows in enumerate(looks):
        assert fs.ls("/d") and not shows(f"/d/{number}")
        upload(root, f"d/{number}", "new")
        assert shows(f"/d/{number}")


def test_a_listing_is_cached_until_it_expires(root, monkeypatch):
    clock = SimpleNamespace(monotonic=lambda: 0)
    monkeypatch.setattr("ragfs_fsspec._listings.time", clock)
    unlimited, fs = ragfs_fs(root, exclusive=True), ragfs_fs(root, exclusive=True, listings_expiry_time=10)
    upload(root, "d/a", "")
    assert len(unlimited.ls("/d")) == 1
    upload(root, "d/b", "")
    assert len(fs.ls("/d")) == 2  # the age of the other object's listing is unknown
    upload(root, "d/c", "")
    clock.monotonic = lambda: 10
    assert len(fs.ls("/d")) == 3

    def lists_without_a_request() -> bool:
        before = fs.stats()["requests"]
        return len(fs.ls("/d")) == 3 and fs.stats()["requests"] == before

    clock.monotonic = lambda: 19
    assert wait_until(lists_without_a_request)


def test_shared_shows_them_without_a_refresh(root):
    fs = ragfs_fs(root, shared=True)
    fs.pipe("/a", b"")
    assert fs.ls("/", detail=False) == ["/a"]
    upload(root, "b", "")
    assert fs.ls("/", detail=False) == ["/a", "/b"] and fs.stats()["mode"] == "revalidate"


def test_stats(root):
    with S3Proxy(STORE) as proxy:
        fs = ragfs_fs(root, endpoint_url=proxy.url, content_revalidate_ms=60_000)
        fs.pipe("/a", b"a")
        before = fs.stats()
        for number in range(20):
            fs.cat("/a")
            fs.pipe(f"/{number}", b"")
        after = fs.stats()
        assert after["hits"] > before["hits"] and after["mode"] == after["coordination"]["/"]["mode"] == "host"
        assert 20 <= after["requests"] - before["requests"] <= len(proxy.requests)
        fs.clear_instance_cache()
        del fs


READ_OFTEN = """
import fsspec, json, sys
for _ in range(2):
    fs = fsspec.filesystem("ragfs", content_revalidate_ms=60_000, **json.loads(sys.argv[1]))
    for _ in range(10):
        fs.invalidate_cache()
        assert fs.cat("/a") == b"a"
print(fs.stats()["mode"])
"""


def test_a_reader_that_cannot_trust_its_cache_says_so_once(root):
    upload(root, "a", "a")
    options = json.dumps({"root": root} | read_only_keys())
    reader = subprocess.run([sys.executable, "-c", READ_OFTEN, options], capture_output=True, text=True)
    assert reader.stdout == "revalidate\n" and reader.stderr.count("epoch record") == 1, reader.stderr
    assert "every call asks the storage" in reader.stderr and "cache=" in reader.stderr


def test_an_append_keeps_what_another_program_has_written_meanwhile(fs, root):
    fs.pipe("/log", b"1")
    with fs.open("/log", "ab") as file:
        file.write(b"3")
        upload(root, "log", "12")
    assert fs.cat("/log") == b"123"
    with zipfile.ZipFile(archive := io.BytesIO(), "w"):
        pass
    fs.pipe("/a.zip", archive.getvalue())
    file = fs.open("/a.zip", "ab")
    upload(root, "a.zip", "theirs")
    with pytest.raises(OSError, match="another program"):
        file.close()
    assert fs.cat("/a.zip") == b"theirs"
