"""The newest and the oldest supported releases of each engine, alone and in wrong pairs."""

import re
import tomllib

import pytest
from packaging.requirements import Requirement

from harness.cache_clusters import new_site
from harness.demo_engines import MASTER_FLAGS, MooncakeMaster, Worker, installed_package, old_worker, start_coordinator
from harness.demo_nodes import Failure, Node, Site, wait_for
from harness.engine_servers import private_network
from harness.levels import full
from harness.support import BUILD, ROOT, installed_tool, run

pytestmark = pytest.mark.integration
NEW, OLD = "venv", "old-engines"


@pytest.fixture
def site():
    with private_network(), new_site() as started:
        yield started


def doctor(site: Site, cache: dict) -> str:
    return site.ragfs("-c", site.config("doctor", site.mount, cache), "doctor")


def python_of(environment: str) -> str:
    return str(installed_tool(f"{environment}/bin/python3"))


def test_extras_and_guide_have_every_tested_release():
    extras = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    pins = (ROOT / "tests/requirements.txt").read_text() + (ROOT / "tests/plugins/old_engines.txt").read_text()
    guide = (ROOT / "docs/guides/engines.md").read_text()
    for [allowed] in (map(Requirement, extras[name]) for name in ("mooncake", "yuanrong")):
        versions = re.findall(rf"^{allowed.name}==([\w.]+)", pins, re.MULTILINE)
        assert len(versions) == 2
        assert [one for one in versions if one not in allowed.specifier or f"| {one} |" not in guide] == []


@pytest.mark.parametrize(
    ("client", "master", "message"),
    [
        (OLD, NEW, r"client is 0\.3\.13\.post1, but the master at \S+ is 0\.3\.15;"),
        full(NEW, OLD, r"client is 0\.3\.15, but the master at \S+ is 0\.3\.13 or older;"),
    ],
    ids=["old_client", "old_master"],
)
def test_wrong_pair_of_mooncake_names_both_versions(site, client, master, message):
    server = MooncakeMaster(site, [*MASTER_FLAGS, "--metrics_port=9003"], master)
    storage = server.storage_node(global_segment_size="16MiB", python=python_of(client)).ready()
    with pytest.raises(Failure, match=message):
        doctor(site, server.cache(python=python_of(client)))
    wait_for("the reason", lambda: re.search(message, storage.provider_problem()), seconds=30)


@pytest.mark.full
def test_upgrade_of_the_master_is_reported_by_running_nodes(site):
    """The master's HTTP server is not at its default port, so the message can only list the pairs."""
    master = MooncakeMaster(site, environment=OLD)
    nodes = [master.storage_node().healthy(), Node(site, "application", master.cache()).healthy()]
    master.command[0] = installed_package("mooncake/mooncake_master", NEW)
    master.restart()
    message = r"client is 0\.3\.13\.post1, but the master at \S+ is of another version.* needs the master 0\.3\.15"
    for node in nodes:
        wait_for("the reason", lambda: re.search(message, node.provider_problem()))
    nodes[1].read(site.add_files(3))


def test_missing_system_library_names_its_package(site):
    """An overlay hides the library from the engine host."""
    (python := site.home / "python").write_text(f"""#!/bin/sh
exec unshare -m sh -ec '
  libraries=$(dirname "$(PATH=$PATH:/sbin ldconfig -p | sed -n "s/.*libmlx5.so.1 .* => //p")")
  mount -t tmpfs tmpfs {site.home}/overlay && cd {site.home}/overlay && mkdir upper work
  mount -t overlay -o "lowerdir=$libraries,upperdir=upper,workdir=work" overlay "$libraries"
  rm "$libraries"/libmlx5.so*
  exec {python_of(NEW)} "$@"' sh "$@"
""")
    python.chmod(0o700)
    (site.home / "overlay").mkdir()
    with pytest.raises(Failure, match=r"client 0\.3\.15 needs .*libmlx5.* `apt install ibverbs-providers`") as failure:
        doctor(site, {"provider": "mooncake", "mooncake": {"python": str(python)}})
    assert "pip install" not in str(failure.value)


def test_new_sdk_of_yuanrong_names_the_version_of_an_old_worker(site):
    section = {"port": old_worker(site).port, "connect_timeout_ms": 500}
    with pytest.raises(Failure, match=r"SDK is 0\.10\.1, but the worker at \S+ speaks the protocol of 0\.8\.1"):
        doctor(site, {"provider": "yuanrong", "yuanrong": section})


@pytest.mark.full
def test_upgrade_of_a_worker_is_reported_by_running_and_new_nodes(site):
    old = old_worker(site)
    node = Node(site, "application", old.cache).healthy()
    old.kill()
    Worker(site, "new-worker", start_coordinator(site), f"--worker_address=127.0.0.1:{old.port}").ready()
    message = r"SDK is 0\.8\.1, but the worker at \S+ speaks the protocol of 0\.10\.1"
    wait_for("the reason", lambda: re.search(message, node.provider_problem()))
    node.read(site.add_files(3))
    with pytest.raises(Failure, match=message):
        doctor(site, old.cache)


@pytest.mark.full
@pytest.mark.slow
@pytest.mark.parametrize("engine", ["Mooncake", "Yuanrong"])
def test_oldest_release_passes_the_provider_contract(engine):
    output = run(
        [BUILD / "tests/contract_test", f"--gtest_filter={engine}_*"], env={"RAGFS_TEST_ENGINES": OLD}, timeout=1500
    )
    assert int(re.search(r"PASSED  \] (\d+) tests", output)[1]) > 20 and "SKIPPED" not in output
