"""A pytest plugin that runs inside upstream's tests. It records their results and keeps them off the network.

The report is a JSON object with the mapped `modules` and, for each of the `tests`, its `outcome`, its number of
`mounts`, and the `error` if it did not pass.
"""

import functools
import ipaddress
import json
import os
import socket
from pathlib import Path

from openviking.pyagfs import get_binding_client
from openviking.utils.agfs_utils import RagfsBindingConfig, create_agfs_client
from openviking_cli.utils.config.agfs_config import AGFSConfig

from harness.openviking_environment import loaded_modules

# suite_runner.py redirects upstream's patches of create_agfs_client to this name.
unused_patch_target = None


def real_client(root_path: Path):
    """Replaces upstream's mock client in tests that construct it themselves."""
    return create_agfs_client(RagfsBindingConfig(agfs=AGFSConfig(path=str(root_path), backend="local")))


class Recorder:
    def __init__(self, report_file: Path):
        self._report_file = report_file
        self._tests = {}
        self._mounts = 0

    def count_mounts(self, client_class) -> None:
        mount = client_class.mount

        @functools.wraps(mount)  # our module compares the signatures of an untested version
        def counted_mount(client, *arguments, **named):
            self._mounts += 1
            return mount(client, *arguments, **named)

        client_class.mount = counted_mount

    def pytest_runtest_logstart(self):
        self._mounts = 0

    def pytest_runtest_logreport(self, report):
        """Called for the setup, the call and the teardown. A test has passed if all three have."""
        test = self._tests.setdefault(report.nodeid, {"outcome": "passed", "seconds": 0})
        test.update(mounts=self._mounts, seconds=test["seconds"] + report.duration)
        if not report.passed and test["outcome"] == "passed":
            test.update(outcome=report.outcome, error=report.longreprtext[-3000:])

    def pytest_collectreport(self, report):
        if not report.passed:
            self._tests[report.nodeid] = {"outcome": report.outcome, "mounts": 0, "error": report.longreprtext[-3000:]}

    def pytest_sessionfinish(self):
        modules = sorted(map(str, loaded_modules(os.getpid())))
        self._report_file.write_text(json.dumps({"modules": modules, "tests": self._tests}, indent=1))


def allow_only_loopback() -> None:
    """Makes the lookup of any other host fail at once."""
    lookup = socket.getaddrinfo

    def loopback_lookup(host, *arguments, **named):
        if host not in (None, "localhost", b"localhost"):
            try:
                allowed = ipaddress.ip_address(os.fsdecode(host)).is_loopback
            except ValueError:
                allowed = False
            if not allowed:
                raise socket.gaierror(socket.EAI_NONAME, f"{host!r} is not a loopback address")
        return lookup(host, *arguments, **named)

    socket.getaddrinfo = loopback_lookup


def pytest_addoption(parser):
    parser.addoption("--report-file", type=Path, required=True, help="write the results to this file as JSON")


def pytest_configure(config):
    recorder = Recorder(config.getoption("--report-file"))
    recorder.count_mounts(get_binding_client()[0])
    config.pluginmanager.register(recorder)
    allow_only_loopback()
