"""A process and its children of fork() copy their changes before they exit, even if nothing closes the client."""

from harness.workers import run_python

WRITERS = """
import ctypes, os, sys
import ragfs_python

client = ragfs_python.RAGFSBindingClient()
ctypes.pythonapi.Py_IncRef(ctypes.py_object(client))  # it is never destroyed
item = {"name": "b", "backend": "localfs", "params": {"local_dir": sys.argv[2]}}
client.mount("localfs", "/local", {"local_dir": sys.argv[1], "backups": {"items": [item]}})
for i in range(3):
    client.write(f"/local/parent{i}.md", b"x")
    if os.fork() == 0:
        client.write(f"/local/child{i}.md", b"x")
        sys.exit()
    assert os.wait()[1] == 0
client.write("/local/last.md", b"x")
"""


def test_parent_and_children_copy_their_changes(tmp_path):
    primary, backup = tmp_path / "primary", tmp_path / "backup"
    primary.mkdir()
    backup.mkdir()
    run_python("-c", WRITERS, primary, backup)
    assert len(list(backup.glob("*.md"))) == 7
