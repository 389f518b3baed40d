"""Clients beside a process that has the files cached: with a cache of their own or without, they keep from writing.
Alone, a client without a cache writes, and its forked children go on as it did.

Arguments: a directory; of processes that this one starts, "first" or "second" of those with a cache. Environment:
WITH_CACHE, the configuration with the cache; REDIS_PORT, where that is in Redis."""

import os
import subprocess
import sys

import oracle

oracle.stand_in_for_openviking()
import ragfs_python  # noqa: E402

root, role = sys.argv[1], (sys.argv + [""])[2]


def is_refused(client, holder: str) -> None:
    assert client.read("/local/f") == b"cached"
    try:
        client.write("/local/f", b"behind its back")
    except oracle.pyagfs().AGFSPermissionDeniedError as error:
        assert f"pid {holder}" in str(error) and "storage.agfs.cache.shared: true" in str(error), error
        return
    raise SystemExit("a write beside a process with the cache went through")


def pointer() -> bytes:
    """The run that the provider's objects belong to."""
    port = os.environ.get("REDIS_PORT")
    if port is None:
        return b""
    found = subprocess.run(["redis-cli", "-p", port, "GET", "ragfs-cache:epoch:t"], capture_output=True, check=True)
    assert len(found.stdout) > 1
    return found.stdout


def mounted():
    made = ragfs_python.RAGFSBindingClient(config={"service_name": "t"})
    made.mount("localfs", "/local", {"local_dir": root})
    return made


if role == "first":
    client = mounted()
    client.write("/local/f", b"cached")
    assert client.cache_stats()["configured"]
    print("ready", flush=True)
    sys.stdin.read()
    sys.exit(0)
if role == "second":
    is_refused(mounted(), sys.argv[3])
    sys.exit(0)

with_cache = {**os.environ, "RAGFS_CONFIG": os.environ["WITH_CACHE"]}
with subprocess.Popen([sys.executable, __file__, root, "first"], env=with_cache, text=True,
                      stdin=subprocess.PIPE, stdout=subprocess.PIPE) as first:
    assert first.stdout.readline() == "ready\n"
    before = pointer()
    second = subprocess.run([sys.executable, __file__, root, "second", str(first.pid)], env=with_cache, text=True,
                            capture_output=True, check=False)
    assert second.returncode == 0, second.stderr
    assert "ragfs_python: /local: read-only and not cached" in second.stderr, second.stderr
    assert pointer() == before, "the newcomer has taken the cache over"
    client = mounted()
    assert not client.cache_stats()["configured"]
    is_refused(client, str(first.pid))
    first.stdin.close()
    assert first.wait() == 0

client.write("/local/f", b"parent")
child = os.fork()
if child == 0:
    client.write("/local/f", b"child")
    os._exit(0 if client.read("/local/f") == b"child" else 1)
assert os.waitpid(child, 0)[1] == 0
assert client.read("/local/f") == b"child"
client.write("/local/f", b"parent again")
print("done")
