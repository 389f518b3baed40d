"""Checks S3 keys that are both an object and a directory, and non-empty directory markers.

Argument: the parameters of the mount as JSON.
"""

import json
import sys

import s3_store

client = s3_store.mount(json.loads(sys.argv[1]))


def kinds(path: str) -> dict:
    return {entry["name"]: entry["isDir"] for entry in client.ls(path) if entry["name"] != "backend_meta.json"}


(hidden,) = (name for name in kinds("/local") if name.startswith("ragfs-s3-unreadable-"))  # the object "both"
assert kinds("/local") == {"both": True, "marked": True, "made": True, hidden: False}, kinds("/local")
assert client.read("/local/both") == b"bytes"  # the object can still be read by its path
assert client.read("/local/both/below.md") == b"below"
assert client.stat("/local/marked")["isDir"]  # an empty object with a directory's name is a marker
assert kinds("/local/marked") == {"below.md": False}
assert kinds("/local/made") == {}

# This server URL-encodes the names in its listings on request.
odd = [" a b", "50%+?#@&<>", "\u4e2d\u6587.md", "caf\u00e9", "cafe\u0301", "!41", "x'\"y"]
for name in odd:
    client.write(f"/local/odd/{name}", name.encode())
assert sorted(kinds("/local/odd")) == sorted(odd), kinds("/local/odd")
for name in odd:
    assert client.read(f"/local/odd/{name}") == name.encode(), name
client.rm("/local/odd", recursive=True)

client.mkdir("/local/new")
assert kinds("/local/new") == {}
client.mv("/local/new", "/local/moved")
assert kinds("/local/moved") == {}
client.mv("/local/made", "/local/made2")
assert kinds("/local/made2") == {}
client.rm("/local/both", recursive=True)
client.rm("/local/marked", recursive=True)
client.rm("/local/moved")
assert kinds("/local") == {"made2": True}, kinds("/local")
print("done")
