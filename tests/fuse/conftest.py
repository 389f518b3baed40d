"""Fixtures for `ragfs mount`. A test that mounts needs /dev/fuse, and must have the marker `integration`."""

import contextlib
import itertools

import pytest

from harness.fuse_mount import Mount
from harness.s3_proxy import S3Proxy
from harness.support import run


@pytest.fixture
def s3_root(s3_root):
    return "s3://tree/prefix"


@pytest.fixture
def s3(minio, s3_root):
    """A proxy that can fail. Give its `env` to the mount."""
    with S3Proxy(minio) as proxy:
        yield proxy


@pytest.fixture
def staging(tmp_path):
    (tmp_path / "staging").mkdir(0o700)
    return tmp_path / "staging"


@pytest.fixture
def small_staging(staging):
    run(["mount", "-t", "tmpfs", "-o", "size=256k,mode=700", "none", staging])
    yield
    run(["umount", "--lazy", staging])


@pytest.fixture
def sqlite_root(tmp_path):
    return f"sqlite:{tmp_path}/tree.db"


@pytest.fixture
def local_root(tmp_path):
    (tmp_path / "local").mkdir()
    return str(tmp_path / "local")


@pytest.fixture(params=["s3", "sqlite"])
def root(request):
    """An empty tree, as a value of --root. For other backends, parametrize it indirectly, such as with "local"."""
    return request.getfixturevalue(f"{request.param}_root")


@pytest.fixture
def mount(request, tmp_path):
    """A function mount(tree, *options, prefix=(), env=None) that returns a running Mount at a new directory."""
    for name in {"root", "s3", "s3_root", "minio", "redis"}.intersection(request.fixturenames):
        request.getfixturevalue(name)  # so that the servers stop after the mounts
    paths = (tmp_path / f"mount{number}" for number in itertools.count())
    with contextlib.ExitStack() as stack:
        yield lambda tree, *options, **settings: stack.enter_context(Mount(tree, next(paths), options, **settings))
