"""Encrypted mounts: what the original module wrote opens here, and the other way round; nothing plain is stored."""

from pathlib import Path

import pytest

from workers import EMBEDDED, HERE, run_python


def write_then_read(root: Path, first: dict, second: dict) -> None:
    """Each side reads the files that the other wrote. The sides are options for run_python()."""
    for seed, (writer, reader) in enumerate(((first, second), (second, first))):
        assert run_python(HERE / "encryption_worker.py", root, "write", str(seed), **writer) == "done"
        assert run_python(HERE / "encryption_worker.py", root, "read", str(seed), **reader) == "done"
    for path in root.rglob("*"):
        assert path.is_dir() or path.read_bytes().startswith(b"OVE1"), f"{path} is not encrypted"


def test_encrypted_files_open_with_and_without_cache(tmp_path):
    write_then_read(tmp_path, {"config": EMBEDDED}, {})


@pytest.mark.integration
def test_encrypted_files_of_both_modules_open_in_the_other(theirs, tmp_path):
    write_then_read(tmp_path, {"module": theirs}, {"config": EMBEDDED})


CALLS = """
import os, sys
import oracle
oracle.stand_in_for_openviking()
import ragfs_python
root = sys.argv[1]
KEY = {"root_key": bytes(range(32)), "provider_type": 1}
def client(**sections):
    return ragfs_python.RAGFSBindingClient(config={"service_name": "s", **sections})
def refused(call, kind, what):
    try:
        call()
    except Exception as error:
        assert type(error).__name__ == kind and what in str(error), repr(error)
        return
    sys.exit(f"{what}: accepted")
os.makedirs(f"{root}/plain")
os.makedirs(f"{root}/sealed")
plain, sealed = client(), client(encryption=KEY)
plain.mount("localfs", "/p", {"local_dir": f"{root}/plain"})
sealed.mount("localfs", "/local", {"local_dir": f"{root}/sealed"})
sealed.mount("queuefs", "/queue", {})
# One storage is encrypted or it is not, and with one key.
mismatch = "backend storage shape mismatch"
refused(lambda: plain.mount("localfs", "/x", {"local_dir": f"{root}/sealed"}), "AGFSConfigError", mismatch)
refused(lambda: sealed.mount("localfs", "/x", {"local_dir": f"{root}/plain"}), "AGFSConfigError", mismatch)
other = client(encryption={**KEY, "root_key": bytes(32)})
refused(lambda: other.mount("localfs", "/x", {"local_dir": f"{root}/sealed"}), "AGFSConfigError", "another root key")
refused(lambda: plain.mount("memfs", "/x", {"server_encryption_enabled": True}), "AGFSConfigError", "has no key")
assert len(plain.mounts()) == 1 and len(other.mounts()) == 0
# Without an account too: the path says whose it is.
sealed.write("/local/acme/f.md", b"a needle")
assert sealed.read("/local/acme/f.md", ctx={"account_id": "acme"}) == b"a needle"
assert sealed.stat("/local/acme/f.md")["size"] == 8
assert sealed.touch("/local/acme/f.md") and sealed.read("/local/acme/f.md") == b"a needle"  # the original empties it
assert sealed.grep("/local", "needle", recursive=True)["count"] == 1
assert [entry["name"] for entry in sealed.ls("/local")] == ["acme"]
sealed.mv("/local/acme/f.md", "/local/other/f.md")
assert sealed.read("/local/other/f.md") == b"a needle"
sealed.write("/local/acme/g", b"x")
refused(lambda: sealed.mv("/local/acme", "/local/third"), "AGFSInvalidOperationError", "encrypted for acme")
for section, kind, what in (
        ({}, "ValueError", "encryption.root_key required"),
        ({"root_key": b"1", "provider_type": 1}, "ValueError", "root_key must be 32 bytes"),
        ({"root_key": bytes(32)}, "ValueError", "encryption.provider_type required"),
        ({"root_key": bytes(32), "provider_type": 256}, "OverflowError", "number too large"),
        ({"root_key": bytes(32), "provider_type": -1}, "OverflowError", "number too small")):
    refused(lambda: client(encryption=section), kind, what)
client(encryption={"root_key": bytearray(32), "provider_type": 0})
# An ov.conf that asks for encryption is followed, or refused.
for text, what in (('{"encryption": {"enabled": true, "provider": "vault"}}', "provider vault"),
                   ('{"encryption": {"enabled": true, "local": {"key_file": "none"}}}', "none cannot be read")):
    with open(f"{root}/ov.conf", "w") as file:
        file.write(text)
    refused(lambda: ragfs_python.RAGFSBindingClient(f"{root}/ov.conf", config={"service_name": "s"}), "RuntimeError",
            what)
with open(f"{root}/key", "w") as file:
    file.write(bytes(range(32)).hex())
with open(f"{root}/ov.conf", "w") as file:
    file.write('{"encryption": {"enabled": true, "local": {"key_file": "key"}}}')
by_file = ragfs_python.RAGFSBindingClient(f"{root}/ov.conf", config={"service_name": "s"})
sealed.unmount("/local")
by_file.mount("localfs", "/local", {"local_dir": f"{root}/sealed"})
assert by_file.read("/local/other/f.md") == b"a needle"
print("done")
"""


def test_encrypted_mounts_are_kept_apart_from_plain_ones(tmp_path):
    assert run_python("-c", CALLS, tmp_path) == "done"
