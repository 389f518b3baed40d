"""An encrypted file that a fault has damaged is an error in every interface. Plaintext stays readable."""

import errno

import pytest

from harness.command import succeeds, try_ragfs
from harness.config import agfs_config, local_mount, write_config
from harness.fuse_mount import Mount
from harness.roots import make_tree, read_tree
from harness.server import Server
from harness.workers import run_python

KEY = {"ROOT_KEY": "ab" * 32}
ENCRYPTION = {"encryption": {"root_key_env": "ROOT_KEY"}}
DAMAGES = {
    "emptied": lambda stored: b"",
    "zeroed": lambda stored: bytes(len(stored)),
    "first_block_zeroed": lambda stored: bytes(4096) + stored[4096:],
    "cut": lambda stored: stored[:3],
}
PLAINTEXTS = {"text": b"a note\n", "letter": b"a", "video": b"\0\0\0\x18ftypmp42", "scan": bytes(128) + b"DICM"}
MODULE = """
import sys
from harness import stand_in
stand_in.install()
import ragfs_python
client = ragfs_python.RAGFSBindingClient(
    config={"service_name": "s", "encryption": {"root_key": b"\\xab" * 32, "provider_type": 1}}
)
client.mount("localfs", "/local", {"local_dir": sys.argv[1]})
for name in sys.argv[2:] * 2:  # the second read finds the stored bytes in the cache
    try:
        sys.exit(f"{name} reads as {client.read(f'/local/acme/{name}/f')[:20]}")
    except stand_in.pyagfs().AGFSInternalError as error:
        assert f"/acme/{name}/f: the stored file was emptied or zeroed" in str(error), error
"""


@pytest.fixture
def options(tmp_path):
    """The command's options for the encrypted tree `data`, which has a file for each damage and plaintext."""
    (tmp_path / "data").mkdir()
    config = agfs_config(mounts=[local_mount(tmp_path / "data", "/m")], **ENCRYPTION)
    options = ["-c", write_config(tmp_path / "ragfs.yaml", config), "--durability", "none"]
    succeeds(*options, "mkdir", "/m/acme", env=KEY)
    succeeds(*options, "write", "/m/acme/intact", "needle" * 1000, env=KEY)
    account = tmp_path / "data/acme"
    for name, damage in DAMAGES.items():
        (account / name).mkdir()
        (account / name / "f").write_bytes(damage((account / "intact").read_bytes()))
    for name, content in PLAINTEXTS.items():
        (account / name).write_bytes(content)
    return options


def test_commands_name_the_damaged_file(options, tmp_path):
    for name in DAMAGES:
        folder = f"/m/acme/{name}"
        for command in (
            ["cat", f"{folder}/f"],
            ["grep", "needle", folder],
            ["export", folder, tmp_path / f"export_{name}"],
            ["cp", f"{folder}/f", "/m/acme/intact"],
        ):
            result = try_ragfs(*options, *command, env=KEY)
            assert result.returncode != 0, command
            assert f"/acme/{name}/f" in result.stderr and "emptied or zeroed" in result.stderr, result.stderr
    copied = try_ragfs(*options, "cp", "-r", "/m/acme", "/m/copy", env=KEY)
    assert copied.returncode != 0 and copied.stderr.count("emptied or zeroed") == len(DAMAGES), copied.stderr
    assert not list(tmp_path.glob("data/copy/*/f"))
    assert succeeds(*options, "cat", "/m/acme/intact", "/m/copy/intact", env=KEY) == "needle" * 2000
    succeeds(*options, "write", "/m/acme/emptied/f", "again", env=KEY)
    assert succeeds(*options, "cat", "/m/acme/emptied/f", env=KEY) == "again"
    succeeds(*options, "rm", "/m/acme/zeroed/f", env=KEY)


BEHIND_THE_MAGIC = {
    "cut_in_header": lambda stored: stored[:50],
    "cut_behind_header": lambda stored: stored[:200],
    "last_byte_missing": lambda stored: stored[:-1],
    "key_changed": lambda stored: stored[:20] + bytes(8) + stored[28:],
    "end_zeroed": lambda stored: stored[:-600] + bytes(600),
}


@pytest.mark.parametrize("size", [6000, 3 << 19], ids=["small", "large"])
def test_a_file_that_is_damaged_anywhere_replaces_no_other(options, tmp_path, size):
    succeeds(*options, "write", "/m/acme/intact", stdin="x" * size, env=KEY)
    account, stored = tmp_path / "data/acme", (tmp_path / "data/acme/intact").read_bytes()
    make_tree(account, {f"bad/{name}": damage(stored) for name, damage in BEHIND_THE_MAGIC.items()})
    make_tree(account, {"bad/fine": stored, **{f"good/{name}": stored for name in BEHIND_THE_MAGIC}})
    make_tree(tmp_path, {f"out/{name}": b"earlier" for name in BEHIND_THE_MAGIC})
    lines = [f"{verb} /m/acme/bad/{name} /m/acme/good/{name}" for name in BEHIND_THE_MAGIC for verb in ("cp", "mv")]
    lines += ["cp -r -T /m/acme/bad /m/acme/good", f"export /m/acme/bad {tmp_path / 'out'}"]
    errors = try_ragfs(*options, "shell", stdin="\n".join(lines), env=KEY).stderr
    for name in BEHIND_THE_MAGIC:
        assert sum(f"/acme/bad/{name}: " in line for line in errors.splitlines()) == 4, errors
        assert (tmp_path / "out" / name).read_bytes() == b"earlier"
    assert read_tree(account / "good") == dict.fromkeys([*BEHIND_THE_MAGIC, "fine"], stored)
    succeeds(*options, "mv", "/m/acme/bad/key_changed", "/m/acme/set_aside", env=KEY)
    succeeds(*options, "mv", "/m/acme/bad/fine", "/m/acme/intact", env=KEY)


def test_the_module_names_the_damaged_file(options, tmp_path):
    run_python("-c", MODULE, tmp_path / "data", *DAMAGES)


def test_the_server_refuses_damage_and_serves_plaintext(options, tmp_path):
    with Server(mounts=[local_mount(tmp_path / "data", "/m")], agfs=ENCRYPTION, environment=KEY) as server:
        assert server.url, server.start_error
        for name in DAMAGES:
            assert server.request("GET", f"/api/v1/files?path=/m/acme/{name}/f")[0] == 500, name
        for name, content in PLAINTEXTS.items():
            assert server.request("GET", f"/api/v1/files?path=/m/acme/{name}")[2] == content


@pytest.mark.integration
def test_the_fuse_mount_refuses_damage(options, tmp_path):
    with Mount(options, tmp_path / "mount", env=KEY) as mount:
        for name in DAMAGES:
            with pytest.raises(OSError) as raised:
                (mount / f"m/acme/{name}/f").read_bytes()
            assert raised.value.errno == errno.EIO
        (mount / "m/acme/emptied/f").write_bytes(b"again")
        assert (mount / "m/acme/emptied/f").read_bytes() == b"again"
