"""Runs either ragfs_python for mirrored.Process. Reads pickled calls from standard input, and writes their results."""

import contextlib
import pickle
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from harness import stand_in
from harness.call_context import WithContext, ctx_of

stand_in.install()
import ragfs_python  # noqa: E402

ACCOUNTS = ("acme", "default")
NAMES = ("a", "b", "é +%", ".overview.md")  # few, so that files and directories replace each other


def mutate(seed: int, count: int, locked_share: float = 0.2) -> None:
    """Makes `count` successful random changes. Most files have the same size."""
    rng = random.Random(seed)
    while count > 0:
        account = rng.choice(ACCOUNTS)
        path, other = (
            "/".join(
                [
                    "/local",
                    account,
                    rng.choice(["resources", "resources", "user", "temp"]),
                    *rng.choices(NAMES, k=rng.randint(1, 3)),
                ]
            )
            for _ in range(2)
        )
        action = rng.choice(["write", "write", "write", "mkdir", "rm", "mv", "mv", "copy_within_mount"])
        # Lock files multiply the requests to S3, so a single writer makes most calls without them.
        ctx = {"account_id": account, **({} if rng.random() < locked_share else {"disable_auto_pathlock": "true"})}
        with contextlib.suppress(
            stand_in.pyagfs().AGFSClientError, sys.modules["openviking.storage.errors"].LockAcquisitionError
        ):
            if action not in ("write", "mkdir"):
                path = rng.choice([node["path"] for node in client.tree_directory(f"/local/{account}", True)] or [path])
            if action == "write":
                client.ensure_parent_dirs(path, ctx=ctx)
                client.write(path, rng.randbytes(rng.choice([0, 16, 16, 16, 16, 5000])), ctx=ctx)
            elif action == "mkdir":
                client.mkdir(path, ctx=ctx)
            elif action == "rm":
                client.rm(path, recursive=True, ctx=ctx)
            else:
                getattr(client, action)(path, other, ctx=ctx)
            count -= 1
    store(f"/local/_system/{seed}", b"the tree is never empty")


def with_context(method: str, *arguments):
    return getattr(WithContext(client), method)(*arguments)


def store(path: str, data: bytes) -> None:
    ctx = ctx_of(path, disable_auto_pathlock="true")
    client.ensure_parent_dirs(path, ctx=ctx)
    client.write(path, data, ctx=ctx)


def overwrite_in_parallel(paths: list[str], contents: list[bytes], count: int) -> None:
    """One thread for each of `contents` makes `count` successful writes to random paths."""

    def overwrite(content: bytes) -> None:
        written = 0
        while written < count:
            with contextlib.suppress(sys.modules["openviking.storage.errors"].LockAcquisitionError):
                WithContext(client).write(random.choice(paths), content)
                written += 1

    with ThreadPoolExecutor(len(contents)) as threads:
        list(threads.map(overwrite, contents))


def timed_write(path: str, data: bytes) -> tuple[float, float]:
    ctx = ctx_of(path)
    start_s = time.monotonic()
    client.write(path, data, ctx=ctx)
    return start_s, time.monotonic()


client = ragfs_python.RAGFSBindingClient(config=pickle.load(sys.stdin.buffer))
with contextlib.suppress(EOFError):
    while True:
        name, arguments = pickle.load(sys.stdin.buffer)
        try:
            reply = (globals().get(name) or getattr(client, name))(*arguments), None
        except Exception as error:
            reply = None, f"{type(error).__name__}: {error}"
        pickle.dump(reply, sys.stdout.buffer)
        sys.stdout.buffer.flush()
