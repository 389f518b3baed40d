"""Writes or reads a tree in S3 through the module in PYTHONPATH, which is ours or upstream's.

Arguments: "write" or "read", and the parameters of the mount as JSON. Prints the tree as JSON.
"""

import json
import sys

from harness import stand_in

stand_in.install()
import ragfs_python  # noqa: E402

from s3_expected import FILES  # noqa: E402


def mount(parameters: dict):
    client = ragfs_python.RAGFSBindingClient(config={"pathlock": {"provider": "memory"}, "service_name": "s3"})
    client.mount("s3fs", "/local", parameters)
    return client


def write(client) -> None:
    client.mkdir("/local/made")
    for path, data in FILES.items():
        client.ensure_parent_dirs("/local" + path)
        client.write("/local" + path, data)
    client.write("/local/moved-from.md", b"moved")
    client.mv("/local/moved-from.md", "/local/moved.md")


def read(client) -> dict:
    found = {}
    for entry in client.tree_directory("/local", show_hidden=True):
        path = entry["path"]
        if path.endswith("/backend_meta.json"):
            continue
        found[path] = "directory" if entry["info"]["isDir"] else client.read(path).hex()
    return found


if __name__ == "__main__":
    opened = mount(json.loads(sys.argv[2]))
    if sys.argv[1] == "write":
        write(opened)
    print(json.dumps(read(opened), sort_keys=True))
