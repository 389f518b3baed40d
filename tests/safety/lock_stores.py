"""The stores of the path lock tests, and the checks that every lock provider must pass."""

import tempfile
from pathlib import Path

import pytest

from harness import upstream
from harness.lock_peer import Peer, PeerError
from harness.s3_servers import KEY, SECRET
from harness.workers import OURS

D = "/local/a/d"
ACCOUNT = {"account_id": "a"}
LONG_EXPIRE_S = 5.5  # for a lease that must stay usable while a busy machine pauses its holder


class Store:
    """A backend and a lock provider, and the processes that use them."""

    def __init__(self, name: str, request):
        self.root = Path(tempfile.mkdtemp())
        self.mount = ("localfs", {"local_dir": str(self.root)})
        self.sections, self.pathlock, self.peers = {}, {}, []
        if name == "sqlite":
            self.mount = ("sqlfs", {"db_path": str(self.root / "tree.db")})
        elif name in ("postgresql", "mariadb"):
            self.mount = ("sqlfs", request.getfixturevalue(name))
        elif name == "s3":
            self.mount = (
                "s3fs",
                {
                    "bucket": "tree",
                    "region": "us-east-1",
                    "access_key_id": KEY,
                    "secret_access_key": SECRET,
                    "endpoint": request.getfixturevalue("minio"),
                },
            )
        elif name == "encrypted":
            self.sections["encryption"] = {"root_key": bytes(range(32)), "provider_type": 1}
        elif name == "memory":
            self.pathlock["provider"] = "memory"
        elif name == "redis":
            self.pathlock["provider"] = "cache"
            redis = {"endpoints": [request.getfixturevalue("redis").url], "command_timeout_ms": 5000}
            self.sections["cache"] = {"runtime_enabled": True, "provider": "redis", "redis": redis}

    def start(
        self,
        module: str = "ours",
        config: dict | None = None,
        mounts: dict | None = None,
        has_own_pids: bool = False,
        release: tuple = (),
        **pathlock,
    ) -> Peer:
        pathlock = {**self.pathlock, **pathlock}
        peer = Peer(
            mounts or {"/local": self.mount},
            {**self.sections, **({"pathlock": pathlock} if pathlock else {})},
            OURS if module == "ours" else upstream.directory(),
            config,
            has_own_pids,
            release,
        )
        self.peers.append(peer)
        return peer

    def lock_files(self) -> list:
        return list(self.root.rglob("*ovlock*"))


def raises_conflict():
    return pytest.raises(PeerError, match="^LockAcquisitionError: lock acquire timed out")


def raises_lease_lost():
    return pytest.raises(PeerError, match="was lost")


def check_exclusion(holder: Peer, other: Peer) -> None:
    for path in (f"{D}/f", f"{D}/sub/g", "/local/a/free"):
        holder.ensure_parent_dirs(path)
        holder.write(path, b"old", ctx=ACCOUNT)
    # Maps a held lock to the locks that conflict with it.
    cases = {
        (D, "tree"): [(D, "tree"), (D, "exact"), (f"{D}/sub", "tree"), (f"{D}/no/such", "exact"), ("/local/a", "tree")],
        (D, "exact"): [(D, "exact"), (D, "tree"), ("/local/a", "tree")],
        (f"{D}/sub/g", "exact"): [(f"{D}/sub/g", "exact"), (f"{D}/sub/g", "tree"), (D, "tree")],
        (f"{D}/中 new", "exact"): [(f"{D}/中 new", "exact"), (f"{D}/中 new", "tree"), (D, "tree")],
        (f"{D}/new/dir", "tree"): [(f"{D}/new/dir", "exact"), (f"{D}/new/dir/f", "exact"), (D, "tree")],
    }
    for held, blocked in cases.items():
        lease = holder.acquire(*held)
        assert other.is_locked(held[0])
        for wanted in blocked:
            with raises_conflict():
                other.acquire(*wanted)
        with raises_conflict():
            other.acquire_exact_batch(["/local/a/free", held[0]])
        assert not holder.is_locked("/local/a/free"), "a failed batch releases its locks"
        holder.release(lease)
        assert not other.is_locked(held[0])
        other.release(other.acquire(*held))
    assert not other.is_locked(f"{D}/no/such")
    lease = holder.acquire_exact_tree_batch([f"{D}/f"], [f"{D}/sub"])
    for method, *arguments in (
        ("write", f"{D}/f", b"x"),
        ("write", f"{D}/sub/new", b"x"),
        ("create", f"{D}/sub/new"),
        ("rm", f"{D}/f"),
        ("rm", D, True),
        ("mv", D, "/local/a/e"),
        ("mv", "/local/a/free", f"{D}/sub/new"),
        ("copy_within_mount", "/local/a/free", f"{D}/f"),
    ):
        with raises_conflict():
            getattr(other, method)(*arguments, ctx=ACCOUNT)
    assert other.read(f"{D}/f", ctx=ACCOUNT) == b"old"
    holder.release(lease)
    other.rm(D, True, ctx=ACCOUNT)


def check_counter(peers: list, rounds: int = 6) -> None:
    counter = f"{D}/counter"
    peers[0].ensure_parent_dirs(counter)
    peers[0].write(counter, b"0", ctx=ACCOUNT)
    for peer, lock in zip(peers, [(D, "tree"), (counter, "exact"), ("/local/a", "tree")]):
        peer.send("increment", counter, *lock, rounds)
    for peer in peers:
        peer.receive()
    assert int(peers[-1].read(counter, ctx={**ACCOUNT, "bypass_cache": "true"})) == rounds * len(peers)


@pytest.fixture
def store(request):
    created = Store(getattr(request, "param", "localfs"), request)
    yield created
    for peer in created.peers:
        peer.kill()
        peer.process.stdin.close()
        peer.process.stdout.close()
