"""Uses libragfs.so of the existing build as another project would (docs/reference/cpp.md)."""

import re
import shlex

import pytest

from harness.support import BUILD, ROOT
from installation import Installation, run

PUBLIC_HEADERS = sorted((ROOT / "include" / "ragfs").glob("*.h"))
EMBED_OUTPUT = "Hello, RAGFS\nhello.md: 12 bytes\n"


def defined_functions(*arguments):
    """The demangled names of the non-inline functions in namespace ragfs that nm lists."""
    return set(re.findall(r" T (ragfs::.+)", run("nm", "--demangle", "--defined-only", *arguments)))


def test_library_exports_exactly_the_public_api():
    headers = "\n".join(header.read_text() for header in PUBLIC_HEADERS)
    public = set(re.findall(r"^(?:class|struct) (\w+)[^;\n]*$", headers, re.M))
    public.update(re.findall(r"^\w[^(=\n]* (\w+)\(", headers, re.M))

    def is_public(function):
        return re.match(r"ragfs::(\w+)", function).group(1) in public

    exported = defined_functions("--dynamic", BUILD / "libragfs.so")
    archives = [BUILD / f"libragfs_{name}.a" for name in ("base", "fs", "cache", "config")]
    missing = set(filter(is_public, defined_functions(*archives))) - exported
    assert not missing, "add these to ragfs/api/exports.map"
    assert exported and all(map(is_public, exported))


def configure_examples(installed, code=0):
    return run(
        "cmake",
        "-G",
        "Ninja",
        "-S",
        ROOT / "examples",
        "-B",
        installed.folder / "examples",
        f"-DCMAKE_PREFIX_PATH={installed.prefix}",
        code=code,
    )


@pytest.mark.integration
def test_examples_work_with_the_installed_package(tmp_path):
    installed = Installation(BUILD, tmp_path)
    configure_examples(installed)
    examples = tmp_path / "examples"
    commands = run("ninja", "-C", examples, "--verbose")
    assert str(BUILD) not in commands and str(ROOT / "include") not in commands
    assert str(installed.prefix) in run("ldd", examples / "embed")

    assert run(examples / "embed").startswith(EMBED_OUTPUT)
    assert run(examples / "embed", installed.config()).startswith(EMBED_OUTPUT)
    assert "missing.yaml" in run(examples / "embed", tmp_path / "missing.yaml", code=1)
    *reads, hits = run(examples / "custom_provider").splitlines()[:5]
    assert reads == ["first version"] * 2 + ["second version"] * 2
    assert int(hits.removeprefix("provider hits: ")) >= 2
    assert run(examples / "custom_backend").startswith("note.md:2:second line\n")

    # The library finds the plugin host of its own installation, and no other.
    config = installed.config(cache=installed.install_example_plugin() | {"failure_mode": "strict"})
    assert EMBED_OUTPUT in run(examples / "embed", config)
    (installed.plugins / "ragfs-engine-host").unlink()
    assert "ragfs-engine-host" in run(examples / "embed", config, code=1)


@pytest.mark.integration
def test_package_reports_a_missing_library(tmp_path):
    installed = Installation(BUILD, tmp_path)
    for file in list(installed.prefix.rglob("libragfs.so*")):  # ./run does not build them
        file.unlink()
    assert "installed without libragfs.so" in " ".join(configure_examples(installed, code=1).split())


@pytest.mark.full
def test_add_subdirectory_does_not_leak_flags(tmp_path):
    (tmp_path / "CMakeLists.txt").write_text(f"""
        cmake_minimum_required(VERSION 3.25)
        project(parent LANGUAGES CXX)
        add_subdirectory("{ROOT}" ragfs EXCLUDE_FROM_ALL)
        add_subdirectory("{ROOT}/examples" examples)
    """)
    build = tmp_path / "build"
    run("cmake", "-G", "Ninja", "-S", tmp_path, "-B", build)
    # Building the library again would take minutes, so only the example is compiled.
    commands = run("ninja", "-C", build, "-t", "commands", "embed").splitlines()
    [command] = [shlex.split(line) for line in commands if line.endswith("examples/embed.cc")]
    assert [flag for flag in command if flag.startswith(("-I", "-W", "-D"))] == [f"-I{ROOT}/include"]
    assert "libragfs.so" in commands[-1] and any("-o ragfs/ragfs-engine-host" in line for line in commands)
    run(*command[: command.index("-MD")], "-fsyntax-only", command[-1])
