"""Downloads OpenViking's wheel, which contains upstream's ragfs_python and the package that uses it.

Only two of the package's dependencies are installed (tests/requirements.txt). stub_missing_imports() replaces the
others with modules that can be imported but do nothing.
"""

import importlib.abc
import importlib.machinery
import shutil
import sys
import types
import zipfile
from pathlib import Path

from harness.openviking_environment import EXISTING, site_packages
from harness.support import ROOT, build_lock, installed_tool, run

VERSION = "0.5.2"
LIBRARY = "openviking/lib"
PARTS = ("openviking/", "openviking_cli/", "openviking.libs/")  # the last holds the module's bundled libraries


def package(version: str | None = None) -> Path:
    """A directory to import openviking from. The first call downloads the wheel.

    Without a version, it is the environment that RAGFS_TEST_OPENVIKING names, or else VERSION.
    """
    if EXISTING and not version:
        return site_packages(EXISTING)
    version = version or VERSION
    folder = ROOT / "build" / f"openviking-{version}"
    with build_lock(folder.name):
        if not (folder / "openviking_cli").exists():
            _download(folder, version)
    return folder


def _download(folder: Path, version: str) -> None:
    staged = folder.with_name(folder.name + ".part")
    shutil.rmtree(staged, ignore_errors=True)
    staged.mkdir(parents=True)
    run(
        [
            installed_tool("venv/bin/python3"),
            "-m",
            "pip",
            "download",
            "--quiet",
            "--disable-pip-version-check",
            "--no-deps",
            "--only-binary=:all:",
            "-d",
            staged,
            f"openviking=={version}",
        ]
    )
    wheel = next(staged.glob("*.whl"))
    with zipfile.ZipFile(wheel) as archive:
        for name in archive.namelist():
            if name.startswith(PARTS) and (name.endswith(".py") or "/ragfs_python" in name or ".libs/" in name):
                archive.extract(name, staged)
    wheel.unlink()
    shutil.rmtree(folder, ignore_errors=True)
    staged.rename(folder)


def directory() -> Path:
    """The directory that contains upstream's module."""
    return package() / LIBRARY


class _Stub:
    """A no-op object that supports calls, subclassing, subscripts and any attribute."""

    def __init__(self, *_arguments, **_named):
        pass

    def __call__(self, *arguments, **named):
        return arguments[0] if len(arguments) == 1 and not named and callable(arguments[0]) else self

    def __getattr__(self, name):
        if name.startswith("__"):
            raise AttributeError(name)
        return self

    def __mro_entries__(self, _bases):
        return (object,)

    def __getitem__(self, _key):
        return self

    def __or__(self, _other):
        return self

    __ror__ = __or__


class _StubModule(types.ModuleType):
    def __getattr__(self, name):
        if name.startswith("__"):
            raise AttributeError(name)
        return _Stub()


class _StubFinder(importlib.abc.MetaPathFinder, importlib.abc.Loader):
    def find_spec(self, fullname, _path, _target=None):
        if fullname.split(".")[0] in ("openviking", "openviking_cli", "ragfs_python"):
            return None
        return importlib.machinery.ModuleSpec(fullname, self, is_package=True)

    def create_module(self, spec):
        return _StubModule(spec.name)

    def exec_module(self, module):
        module.__path__ = []


def stub_missing_imports() -> None:
    sys.meta_path.append(_StubFinder())
