"""While one process caches the files, writes by other clients are rejected, whether they have a cache or not.

Once that process has exited, a client without a cache can write, and so can its forked children.
Arguments: a directory, and for child processes the role "first" or "second". Environment: WITH_CACHE is the
configuration file with the cache; REDIS_PORT is set if that cache is in Redis.
"""

import os
import subprocess
import sys

import oracle

oracle.stand_in_for_openviking()
import ragfs_python  # noqa: E402

root, role = sys.argv[1], (sys.argv + [""])[2]


def expect_write_rejected(client, holder: str) -> None:
    assert client.read("/local/f") == b"cached"
    try:
        client.write("/local/f", b"rejected")
    except oracle.pyagfs().AGFSPermissionDeniedError as error:
        assert f"pid {holder}" in str(error) and "storage.agfs.cache.shared: true" in str(error), error
        return
    raise SystemExit("a write succeeded while another process caches the files")


def epoch_pointer() -> bytes:
    """Returns the epoch pointer in Redis, which names the run that owns the cached objects."""
    port = os.environ.get("REDIS_PORT")
    if port is None:
        return b""
    found = subprocess.run(["redis-cli", "-p", port, "GET", "ragfs-cache:epoch:t"], capture_output=True, check=True)
    assert len(found.stdout) > 1
    return found.stdout


def new_client():
    client = ragfs_python.RAGFSBindingClient(config={"service_name": "t"})
    client.mount("localfs", "/local", {"local_dir": root})
    return client


if role == "first":
    client = new_client()
    client.write("/local/f", b"cached")
    assert client.cache_stats()["configured"]
    print("ready", flush=True)
    sys.stdin.read()
    sys.exit(0)
if role == "second":
    expect_write_rejected(new_client(), sys.argv[3])
    sys.exit(0)

with_cache = {**os.environ, "RAGFS_CONFIG": os.environ["WITH_CACHE"]}
with subprocess.Popen([sys.executable, __file__, root, "first"], env=with_cache, text=True,
                      stdin=subprocess.PIPE, stdout=subprocess.PIPE) as first:
    assert first.stdout.readline() == "ready\n"
    before = epoch_pointer()
    second = subprocess.run([sys.executable, __file__, root, "second", str(first.pid)], env=with_cache, text=True,
                            capture_output=True, check=False)
    assert second.returncode == 0, second.stderr
    assert "ragfs_python: /local: read-only and not cached" in second.stderr, second.stderr
    assert epoch_pointer() == before, "the second process took over the cache"
    client = new_client()
    assert not client.cache_stats()["configured"]
    expect_write_rejected(client, str(first.pid))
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
