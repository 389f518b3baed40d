"""An installation of RAGFS in a temporary prefix."""

import os
import re
import subprocess

from harness.config import agfs_config, write_config
from harness.support import ROOT

MEMFS = {"path": "/", "type": "memfs"}
# No provider name selects the example plugin. This wrapper ignores its options so that it can replace another plugin.
PLUGIN_WRAPPER = """
#include <dlfcn.h>
#include "ragfs/ragfs_engine_v1.h"
extern "C" const ragfs_engine_v1* ragfs_engine_v1_get() {
  static auto* example = decltype(&ragfs_engine_v1_get)(dlsym(dlopen(EXAMPLE, RTLD_NOW), "ragfs_engine_v1_get"))();
  static auto table = *example;
  table.create = [](const ragfs_engine_v1_option*, size_t, ragfs_engine_v1_handle** out, char* error, size_t size) {
    return example->create(nullptr, 0, out, error, size);
  };
  return &table;
}
"""


def run(*command, code=0, stdin="", **env):
    """Checks the exit code, and returns standard output followed by standard error."""
    result = subprocess.run(command, input=stdin, env=os.environ | env, capture_output=True, text=True, check=False)
    assert result.returncode == code, f"{command}\n{result.stdout[-4000:]}{result.stderr[-4000:]}"
    return result.stdout + result.stderr


class Installation:
    """Installs `build` with DESTDIR and --prefix, then moves the prefix to another directory."""

    def __init__(self, build, folder):
        run("cmake", "--install", build, "--prefix", "/opt/ragfs", DESTDIR=folder / "stage")
        self.folder = folder
        self.prefix = (folder / "stage/opt/ragfs").rename(folder / "moved prefix")
        self.program = self.prefix / "bin/ragfs"
        [host] = self.prefix.rglob("ragfs-engine-host")
        self.plugins = host.parent
        sanitize = re.findall(r"^RAGFS_SANITIZE:\w+=(.+)", (build / "CMakeCache.txt").read_text(), re.M)
        self.compiler = [
            "g++",
            "-I",
            ROOT,
            "-I",
            self.prefix / "include",
            *(f"-fsanitize={names}" for names in sanitize),
            "-xc++",
            "-",
        ]

    def binaries(self):
        return [
            self.program,
            *self.plugins.parent.glob("*.so"),
            self.plugins / "ragfs-engine-host",
            *self.plugins.glob("*.so"),
        ]

    def config(self, mount=MEMFS, cache=None, **sections):
        return write_config(self.folder / "ragfs.yaml", sections | agfs_config(mounts=[mount], cache=cache or {}))

    def install_example_plugin(self):
        """Installs the example plugin under the name of another. Returns the cache section that selects it."""
        run(
            *self.compiler,
            "-shared",
            "-fPIC",
            f'-DEXAMPLE="{self.plugins}/libragfs_engine_example.so"',
            "-o",
            self.plugins / "libragfs_engine_yuanrong.so",
            stdin=PLUGIN_WRAPPER,
        )
        if not (sdk := self.plugins / "yuanrong/lib").exists():  # RAGFS looks for it, but this plugin needs none
            sdk.mkdir(parents=True)
            (sdk / "libdatasystem.so").touch()
        return {"provider": "yuanrong", "operation_timeout_ms": 10_000}

    def check_plugin_host(self):
        cache = self.install_example_plugin()
        report = run(self.program, "-c", self.config(cache=cache), "doctor")
        assert "stored and read back" in report and "example 1.0" in report
        # The program must not use a plugin host outside the installation.
        (self.plugins / "ragfs-engine-host").unlink()
        assert "ragfs-engine-host" in run(self.program, "-c", self.config(cache=cache), "doctor", code=3)
