"""OpenViking's wheel: the original module, which ours is compared with, and the package that uses either of them.

Nothing of it is copied. Its dependencies are not installed but for two (tests/requirements.txt): what is imported and
not there is stood in for by stand_in_for_missing(), which gives modules that can be named and not used.
"""

import importlib.abc
import importlib.machinery
import shutil
import sys
import types
import zipfile
from pathlib import Path

from support import ROOT, build_lock, installed_tool, run

VERSION = "0.5.2"
LIBRARY = "openviking/lib"
PARTS = ("openviking/", "openviking_cli/", "openviking.libs/")  # the last are libraries that the module brings along


def package() -> Path:
    """A directory to import openviking from. The first call downloads the wheel."""
    folder = ROOT / "build" / f"openviking-{VERSION}"
    with build_lock(folder.name):
        if not (folder / "openviking_cli").exists():
            _download(folder)
    return folder


def _download(folder: Path) -> None:
    staged = folder.with_name(folder.name + ".part")
    shutil.rmtree(staged, ignore_errors=True)
    staged.mkdir(parents=True)
    run([installed_tool("venv/bin/python3"), "-m", "pip", "download", "--quiet", "--disable-pip-version-check",
         "--no-deps", "--only-binary=:all:", "-d", staged, f"openviking=={VERSION}"])
    wheel = next(staged.glob("*.whl"))
    with zipfile.ZipFile(wheel) as archive:
        for name in archive.namelist():
            if name.startswith(PARTS) and (name.endswith(".py") or "/ragfs_python" in name or ".libs/" in name):
                archive.extract(name, staged)
    wheel.unlink()
    shutil.rmtree(folder, ignore_errors=True)
    staged.rename(folder)


def directory() -> Path:
    """A directory with the original module in it."""
    return package() / LIBRARY


class _Nothing:
    """Can be called, subclassed, subscripted and asked for anything; does nothing."""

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


class _Module(types.ModuleType):
    def __getattr__(self, name):
        if name.startswith("__"):
            raise AttributeError(name)
        return _Nothing()


class _Finder(importlib.abc.MetaPathFinder, importlib.abc.Loader):
    def find_spec(self, fullname, _path, _target=None):
        if fullname.split(".")[0] in ("openviking", "openviking_cli", "ragfs_python"):
            return None
        return importlib.machinery.ModuleSpec(fullname, self, is_package=True)

    def create_module(self, spec):
        return _Module(spec.name)

    def exec_module(self, module):
        module.__path__ = []


def stand_in_for_missing() -> None:
    sys.meta_path.append(_Finder())
