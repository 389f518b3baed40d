"""Encrypted mounts: each module reads the files that the other wrote, and no plaintext is stored."""

from pathlib import Path

import pytest

from harness.support import stress_seed
from harness.workers import EMBEDDED, SCRIPTS, run_python


def write_then_read(root: Path, first: dict, second: dict) -> None:
    """Each side reads the files that the other wrote. The sides are options for run_python()."""
    for seed, (writer, reader) in enumerate(((first, second), (second, first)), start=stress_seed(1)):
        assert run_python(SCRIPTS / "encryption_worker.py", root, "write", str(seed), **writer) == "done"
        assert run_python(SCRIPTS / "encryption_worker.py", root, "read", str(seed), **reader) == "done"
    for path in root.rglob("*"):
        assert path.is_dir() or path.read_bytes().startswith(b"OVE1"), f"{path} is not encrypted"


@pytest.mark.seeded
def test_encrypted_files_open_with_and_without_cache(tmp_path):
    write_then_read(tmp_path, {"config": EMBEDDED}, {})


@pytest.mark.integration
def test_encrypted_files_are_compatible_with_upstream(upstream_module, tmp_path):
    write_then_read(tmp_path, {"module": upstream_module}, {"config": EMBEDDED})


CALLS = """
import os, sys
from harness import stand_in
stand_in.install()
import ragfs_python
root = sys.argv[1]
KEY = {"root_key": bytes(range(32)), "provider_type": 1}
def client(**sections):
    return ragfs_python.RAGFSBindingClient(config={"service_name": "s", **sections})
def expect_error(call, kind, message):
    try:
        call()
    except Exception as error:
        assert type(error).__name__ == kind and message in str(error), repr(error)
        return
    sys.exit(f"{message}: accepted")
os.makedirs(f"{root}/plain")
os.makedirs(f"{root}/encrypted")
plain, encrypted = client(), client(encryption=KEY)
plain.mount("localfs", "/p", {"local_dir": f"{root}/plain"})
encrypted.mount("localfs", "/local", {"local_dir": f"{root}/encrypted"})
encrypted.mount("queuefs", "/queue", {})
# A storage is either unencrypted or encrypted with one key.
mismatch = "backend storage shape mismatch"
expect_error(lambda: plain.mount("localfs", "/x", {"local_dir": f"{root}/encrypted"}), "AGFSConfigError", mismatch)
expect_error(lambda: encrypted.mount("localfs", "/x", {"local_dir": f"{root}/plain"}), "AGFSConfigError", mismatch)
other = client(encryption={**KEY, "root_key": bytes(32)})
expect_error(lambda: other.mount("localfs", "/x", {"local_dir": f"{root}/encrypted"}), "AGFSConfigError",
             "another root key")
expect_error(lambda: plain.mount("memfs", "/x", {"server_encryption_enabled": True}), "AGFSConfigError", "has no key")
assert len(plain.mounts()) == 1 and len(other.mounts()) == 0
# The account need not be given; it is derived from the path.
encrypted.write("/local/acme/f.md", b"a needle")
assert encrypted.read("/local/acme/f.md", ctx={"account_id": "acme"}) == b"a needle"
assert encrypted.stat("/local/acme/f.md")["size"] == 8
assert encrypted.touch("/local/acme/f.md")  # upstream would empty the file
assert encrypted.read("/local/acme/f.md") == b"a needle"
assert encrypted.grep("/local", "needle", recursive=True)["count"] == 1
assert [entry["name"] for entry in encrypted.ls("/local")] == ["acme"]
encrypted.mv("/local/acme/f.md", "/local/other/f.md")
assert encrypted.read("/local/other/f.md") == b"a needle"
encrypted.write("/local/acme/g", b"x")
expect_error(lambda: encrypted.mv("/local/acme", "/local/third"), "AGFSInvalidOperationError", "encrypted for acme")
for section, kind, message in (
        ({}, "ValueError", "encryption.root_key required"),
        ({"root_key": b"1", "provider_type": 1}, "ValueError", "root_key must be 32 bytes"),
        ({"root_key": bytes(32)}, "ValueError", "encryption.provider_type required"),
        ({"root_key": bytes(32), "provider_type": 256}, "OverflowError", "number too large"),
        ({"root_key": bytes(32), "provider_type": -1}, "OverflowError", "number too small")):
    expect_error(lambda: client(encryption=section), kind, message)
client(encryption={"root_key": bytearray(32), "provider_type": 0})
# An ov.conf that requests encryption either takes effect or is rejected.
for text, message in (('{"encryption": {"enabled": true, "provider": "vault"}}', "provider vault"),
                   ('{"encryption": {"enabled": true, "local": {"key_file": "none"}}}', "none cannot be read")):
    with open(f"{root}/ov.conf", "w") as file:
        file.write(text)
    expect_error(lambda: ragfs_python.RAGFSBindingClient(f"{root}/ov.conf", config={"service_name": "s"}),
                 "RuntimeError", message)
with open(f"{root}/key", "w") as file:
    file.write(bytes(range(32)).hex())
with open(f"{root}/ov.conf", "w") as file:
    file.write('{"encryption": {"enabled": true, "local": {"key_file": "key"}}}')
os.chdir(root)  # as in OpenViking, a relative path starts at the working directory
from_conf = ragfs_python.RAGFSBindingClient(f"{root}/ov.conf", config={"service_name": "s"})
encrypted.unmount("/local")
from_conf.mount("localfs", "/local", {"local_dir": f"{root}/encrypted"})
assert from_conf.read("/local/other/f.md") == b"a needle"
print("done")
"""


def test_encryption_settings_are_validated(tmp_path):
    assert run_python("-c", CALLS, tmp_path) == "done"
