"""Fixtures for `ragfs mount`. A test that mounts needs /dev/fuse, and must have the marker `integration`."""

import contextlib
import itertools
import os

import pytest

from faulty_s3 import FaultyS3
from fuse_mount import Mount
from s3_servers import KEY, SECRET
from support import run


@pytest.fixture
def s3_root(minio, monkeypatch):
    for name in [name for name in os.environ if name.startswith("AWS_") and name != "AWS_EC2_METADATA_DISABLED"]:
        monkeypatch.delenv(name)
    for name, value in (("ENDPOINT_URL", minio), ("ACCESS_KEY_ID", KEY), ("SECRET_ACCESS_KEY", SECRET)):
        monkeypatch.setenv(f"AWS_{name}", value)
    return "s3://tree/prefix"


@pytest.fixture
def s3(minio, s3_root):
    """A FaultyS3. Give its `env` to the mount."""
    with FaultyS3(minio) as proxy:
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
