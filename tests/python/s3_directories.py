"""Prints, as JSON, which directories of an S3 mount remain after each operation once its files are removed.

Arguments: the parameters of the mount as JSON, and the path lock provider.
"""

import json
import sys

from harness import stand_in

stand_in.install()
import ragfs_python  # noqa: E402

client = ragfs_python.RAGFSBindingClient(config={"pathlock": {"provider": sys.argv[2]}, "service_name": "s3"})
client.mount("s3fs", "/local", json.loads(sys.argv[1]))
client.write("/local/source", b"x")
UNLOCKED = {"disable_auto_pathlock": "true"}
OPERATIONS = {
    "write": lambda path: client.write(path, b"x"),
    "unlocked_write": lambda path: client.write(path, b"x", ctx=UNLOCKED),
    "create": client.create,
    "touch": client.touch,
    "copy": lambda path: client.copy_within_mount("/local/source", path),
    "move": lambda path: client.mv("/local/source", path),
    "exact_lock": lambda path: client.pathlock_release({}, client.pathlock_acquire_exact({}, path, 0.0)),
    "tree_lock": lambda path: client.pathlock_release({}, client.pathlock_acquire_tree({}, path, 0.0)),
}
for name, operation in OPERATIONS.items():
    operation(f"/local/{name}/a/f")
    if not name.endswith("_lock"):
        client.rm(f"/local/{name}/a/f", ctx=UNLOCKED)
print(json.dumps(sorted(entry["rel_path"] for entry in client.tree_directory("/local") if entry["info"]["isDir"])))
