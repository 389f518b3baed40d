"""Prints, as JSON, the methods of the S3 requests that each step of a session's update sends.

Arguments: the parameters of the mount as JSON, and the path lock provider.
"""

import json
import sys

from harness import stand_in
from harness.s3_proxy import S3Proxy

stand_in.install()
import ragfs_python  # noqa: E402

DIRECTORY = "/local/sessions/s"
FILE = f"{DIRECTORY}/messages.jsonl"
parameters = json.loads(sys.argv[1])
sent = {}
with S3Proxy(parameters["endpoint"]) as proxy:
    client = ragfs_python.RAGFSBindingClient(config={"pathlock": {"provider": sys.argv[2]}, "service_name": "s3"})
    client.mount("s3fs", "/local", {**parameters, "endpoint": proxy.url})
    client.write(FILE, b"first")

    def lock(acquire, path):
        client.pathlock_release({}, acquire({}, path, 0.0))

    def lock_session():
        directory = client.pathlock_acquire_exact({}, DIRECTORY, 0.0)
        lock(client.pathlock_acquire_exact_batch, [FILE, f"{DIRECTORY}/meta"])
        client.pathlock_release({}, directory)

    STEPS = {
        "write": lambda: client.write(FILE, b"second"),
        "lock file": lambda: lock(client.pathlock_acquire_exact, FILE),
        "lock missing file": lambda: lock(client.pathlock_acquire_exact, f"{DIRECTORY}/missing"),
        "lock directory": lambda: lock(client.pathlock_acquire_exact, DIRECTORY),
        "lock tree": lambda: lock(client.pathlock_acquire_tree, DIRECTORY),
        "ensure_parent_dirs": lambda: client.ensure_parent_dirs(FILE),
        "stat": lambda: client.stat(DIRECTORY),
        "lock session": lock_session,
    }
    for name, step in STEPS.items():
        client.write(f"{DIRECTORY}/meta", b"invalidates all listings")
        proxy.requests.clear()
        step()
        sent[name] = [method for method, path, _ in list(proxy.requests) if ".ragfs-s3-" not in path]
    client.mkdir("/local/new")
    try:
        sent["mkdir creates"] = client.stat("/local/new")["isDir"]
    except Exception as error:
        sent["mkdir creates"] = type(error).__name__
print(json.dumps(sent))
