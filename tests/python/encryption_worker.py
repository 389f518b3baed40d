"""Writes or verifies files of several accounts below an encrypted /local.

Arguments: directory, "write" or "read", seed. The contents depend only on the seed, so another process with either
module can verify them.
"""

import random
import sys

from harness import stand_in

stand_in.install()
import ragfs_python  # noqa: E402

ROOT_KEY = bytes(range(32))
root, command, seed = sys.argv[1], sys.argv[2], int(sys.argv[3])
rng = random.Random(seed)
client = ragfs_python.RAGFSBindingClient(
    config={"service_name": "t", "encryption": {"root_key": ROOT_KEY, "provider_type": 1}}
)
client.mount("localfs", "/local", {"local_dir": root})
for number in range(120):
    account = rng.choice(["acme", "default", "_system", "\u4e2d\u6587"])
    size = number if number < 20 else rng.randrange(100_000)
    data = rng.randbytes(size)
    path = f"/local/{account}/resources/{seed}/{number}.md"
    ctx = {"account_id": account}  # as OpenViking derives it from the path
    if command == "write":
        client.write(path, data, ctx=ctx)
    elif client.read(path, ctx=ctx) != data or client.read(path, 3, 5, ctx=ctx) != data[3:8]:
        sys.exit(f"{path}: the contents differ from the {size} bytes that were written")
# Neither module stores an empty file as it is, whichever call has made it.
ctx = {"account_id": "acme"}
for method in ("create", "touch"):
    path = f"/local/acme/resources/{seed}/{method}"
    if command == "write":
        client.ensure_parent_dirs(path, ctx=ctx)
        getattr(client, method)(path, ctx=ctx)
    assert client.read(path, ctx=ctx) == b""
print("done")
