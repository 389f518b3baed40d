"""Installs and runs the packages in a minimal Debian system without a compiler. Needs root and a Debian mirror."""

import json
import os
import re
import shlex
from pathlib import Path

import pytest

from harness.debian_system import APT, Debian
from harness.support import ROOT, build_package, run

pytestmark = [pytest.mark.full, pytest.mark.serial, pytest.mark.skipif(os.getuid() != 0, reason="requires root")]

CURL = "curl --fail --silent --show-error"
FILE_URL = "'http://127.0.0.1:8080/api/v1/files?path=/note.md'"
WITH_TOKEN = '--oauth2-bearer "$(sudo cut -d " " -f 1 /etc/ragfs/tokens)"'
USE_MODULE = """
import asyncio, ragfs_asyncio.openviking, ragfs_python
client = ragfs_python.RAGFSBindingClient(config={"service_name": "demo"})
client.mount("localfs", "/local", {"local_dir": "files"})
client.write("/local/note.md", b"hello")
for _ in range(100):
    assert client.read("/local/note.md") == b"hello"
assert client.cache_stats()["hits"] > 0, client.cache_stats()
assert asyncio.run(ragfs_asyncio.AsyncClient(client).read("/local/note.md")) == b"hello"
"""


def commands_of_page(word: str) -> list[str]:
    """Returns the lines of the shell example in install.md that contains `word`."""
    page = (ROOT / "docs/getting-started/install.md").read_text()
    [example] = [text for text in re.findall(r"^```sh\n(.*?)^```$", page, re.MULTILINE | re.DOTALL) if word in text]
    return example.splitlines()


def make_next_version(package: Path, folder: Path) -> None:
    """Writes next.deb, which has a higher version and a different default configuration."""
    run(["dpkg-deb", "--raw-extract", package, folder])
    run(["sed", "-i", "s/^Version: .*/&+next/", folder / "DEBIAN/control"])
    run(["sed", "-i", "$a# a new default", folder / "etc/ragfs/ragfs.yaml"])
    run(["dpkg-deb", "-Znone", "--build", folder, package.with_name("next.deb")])


def check_command_line(system: Debian) -> None:
    assert (
        system.sh("mkdir files; ragfs --root files write /a.md hello > /dev/null; ragfs --root files cat /a.md", "me")
        == "hello"
    )
    assert "s3fs" in system.sh("ragfs version", "me")
    system.sh("ragfs --config /etc/ragfs/ragfs.yaml config check")
    assert "not found" not in system.sh("ldd $(dpkg --listfiles ragfs | grep -E '[.]so$|ragfs-engine-host$')")
    system.sh(
        "cd /usr/share; ls man/man1/ragfs.1.gz bash-completion/completions/ragfs zsh/vendor-completions/_ragfs"
        " fish/vendor_completions.d/ragfs.fish doc/ragfs/copyright doc/ragfs/changelog.gz doc/ragfs/NEWS.gz"
    )


def test_deb_is_installed_upgraded_removed_and_purged_under_systemd(tmp_path):
    build, install, enable, request_health = commands_of_page("systemctl")
    assert build == "scripts/build_packages.sh"
    system = Debian(tmp_path)
    package = build_package("deb", system.packages)
    run(["lintian", "--fail-on=error,warning", package], timeout=1800)
    make_next_version(package, tmp_path / "next")
    (system.root / "etc/apt/apt.conf.d/90yes").write_text('APT::Get::Assume-Yes "true";\n')  # the user's answer
    system.sh(f"rm /usr/sbin/policy-rc.d; {APT} update; {APT} install systemd")
    system.sh(f"{install} --download-only", "me")  # the booted system has no network

    def service(name: str) -> str:
        return system.sh(f"systemctl show --value --property={name} ragfs").strip()

    def read_note() -> str:
        system.wait_for(f"{CURL} http://127.0.0.1:8080/ready")
        return system.sh(f"{CURL} {WITH_TOKEN} {FILE_URL}", "me")

    with system.started("--boot"):
        system.wait_for("systemctl is-active multi-user.target")
        system.sh(install, "me")
        system.assert_has_no_compiler()
        check_command_line(system)
        assert (service("UnitFileState"), service("ActiveState")) == ("disabled", "inactive")

        system.sh(enable, "me")
        assert "status" in json.loads(system.sh(request_health, "me"))
        system.wait_for(f"{CURL} http://127.0.0.1:8080/ready")
        assert system.sh(f"curl --silent --output /dev/null --write-out '%{{http_code}}' {FILE_URL}", "me") == "401"
        assert system.sh("stat -c %U:%G:%a /etc/ragfs/tokens") == "root:ragfs:640\n"
        tokens = system.sh("cat /etc/ragfs/tokens")
        system.sh(f"{CURL} {WITH_TOKEN} --request PUT --data-binary kept {FILE_URL}", "me")
        assert read_note() == "kept"
        pid = service("MainPID")
        assert system.sh(f"stat -c %U /proc/{pid}/status /var/lib/ragfs/data/note.md") == "ragfs\nragfs\n"
        system.sh("echo '# edited' >> /etc/ragfs/ragfs.yaml; systemctl reload ragfs")
        system.wait_for("journalctl --unit ragfs | grep action=reloaded")
        assert f"process {pid}" in system.sh("sudo -u ragfs ragfs -c /etc/ragfs/ragfs.yaml doctor", "me")

        system.sh("dpkg --force-confold --install /packages/next.deb")
        assert service("MainPID") not in (pid, "0") and read_note() == "kept"
        assert system.sh("cat /etc/ragfs/tokens") == tokens
        assert system.sh("tail -n 1 /etc/ragfs/ragfs.yaml") == "# edited\n"

        system.sh(f"{APT} remove ragfs; test ! -e /usr/bin/ragfs")
        assert service("ActiveState") == "inactive"
        system.sh("dpkg --install /packages/next.deb")
        assert service("UnitFileState") == "enabled"
        assert system.sh("tail -n 1 /etc/ragfs/ragfs.yaml") == "# edited\n"
        system.sh("systemctl start ragfs")
        assert read_note() == "kept"

        system.sh(f"echo key > /etc/ragfs/key; {APT} purge ragfs")
        assert service("ActiveState") == "inactive"
        assert system.sh("find /etc /usr /var/log -path '*ragfs*' | sort").split() == [
            "/etc/ragfs",
            "/etc/ragfs/key",
            "/etc/ragfs/tokens",
        ]
        assert system.sh("stat -c %U /var/lib/ragfs/data/note.md; cat /var/lib/ragfs/data/note.md") == "ragfs\nkept"


def test_wheel_needs_nothing_but_python(tmp_path):
    system = Debian(tmp_path)
    wheel = build_package("wheel", system.packages)
    assert "manylinux" in wheel.name
    system.sh(f"{APT} update; {APT} install python3-venv")
    system.assert_has_no_compiler()
    [install] = commands_of_page("--find-links build/packages")
    system.sh(f"python3 -m venv venv; . venv/bin/activate; export PIP_NO_INDEX=1; {install}; mkdir files", "me")
    system.sh(f"venv/bin/python3 -c {shlex.quote(USE_MODULE)}", "me")
    assert system.sh("venv/bin/ragfs --root files cat /note.md", "me") == "hello"
    system.sh("cd venv/lib/python3*/site-packages; ls ragfs_python/py.typed ragfs_asyncio/py.typed", "me")
    # Python brings libraries such as OpenSSL and SQLite, so success alone does not show that these are in the wheel.
    libraries = system.sh("ldd venv/lib/python3*/site-packages/ragfs_python/_native*.so", "me")
    external = set(re.findall(r"(lib[\w+]+)\S* => /(?:usr/)?lib", libraries))
    assert {"libc"} <= external <= {"libc", "libgcc_s", "libm", "libresolv", "libstdc++", "libz"}


@pytest.mark.parametrize("version", ["3.10", "3.11", "3.12", "3.13", "3.14"])
def test_wheel_for_each_python(tmp_path, version):
    wheel = build_package(version, tmp_path)
    targets = ROOT / "build/wheel" / f"cp{version.replace('.', '')}" / "CMakeFiles"
    assert targets.exists() and not (targets / "ragfs_cache.dir").exists(), "pip compiled the libraries again"
    programs = tmp_path / "venv/bin"
    run([ROOT / f"build/python{version}/bin/python3", "-I", "-m", "venv", programs.parent])
    run([programs / "pip", "install", wheel])
    (tmp_path / "files").mkdir()
    run([programs / "python3", "-I", "-c", USE_MODULE], cwd=tmp_path)
    assert run([programs / "ragfs", "--root", "files", "cat", "/note.md"], cwd=tmp_path) == "hello"
