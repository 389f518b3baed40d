"""`./run --demo openviking`: the requests of `bench/run openviking`, on one server with each module."""

import asyncio
import statistics
import threading
import urllib.request
from pathlib import Path

import openviking_rows as rows
from harness.config import HITS
from harness.delaying_proxy import DelayingProxy
from harness.demo_nodes import Failure, Service, Site
from harness.fake_models import FakeModels
from harness.openviking_environment import VERSION, Environment
from harness.openviking_server import Server, s3_storage
from harness.support import ROOT
from paired import Samples, in_parallel, measure

LATENCY_MS, ROUNDS = 15, 5
UPSTREAM, OURS = "OpenViking's module", "RAGFS"
SESSION = "chat"
REQUESTS = {
    "read a file": rows.read,
    "list a directory": rows.ls,
    "search for text": rows.grep,
    "add a message": lambda server, _tree: rows.add_message(server, SESSION),
}


def start_moto(site: Site) -> Service:
    """The tests' environment has moto too."""
    python = next(filter(Path.exists, (ROOT / f"build/{name}/bin/python3" for name in ("moto", "venv"))), None)
    if python is None:
        raise Failure("moto is missing; run scripts/install_test_tools.sh moto")
    port = site.port()
    command = [python, "-I", ROOT / "tests/harness/serial_moto.py", "-H", "127.0.0.1", "-p", str(port)]
    moto = Service(site, "moto", port, command).ready()
    put(moto, "", b"")
    return moto


def put(moto: Service, path: str, data: bytes) -> None:
    url, headers = f"http://127.0.0.1:{moto.port}/tree{path}", {"Content-Type": "application/octet-stream"}
    urllib.request.urlopen(urllib.request.Request(url, data, headers, method="PUT"), timeout=30).close()


def upload(moto: Service, top: Path, prefix: str) -> None:
    """Each directory gets a marker, as in OpenViking."""
    for path in top.rglob("*"):
        key = f"/{prefix}/{path.relative_to(top)}"
        if path.is_dir():
            put(moto, f"{key}/", b"")
        else:
            put(moto, key, path.read_bytes())


def start_servers(site: Site) -> tuple[dict[str, Server], dict[str, DelayingProxy]]:
    """The proxies have no delay yet."""
    moto, models, loop = start_moto(site), site.enter_context(FakeModels()), asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    rows.write_tree(site.home / "files/default/resources" / rows.WARM_TREE)
    servers, proxies = {}, {}
    for name, prefix in ((UPSTREAM, "upstream"), (OURS, "ours")):
        upload(moto, site.home / "files", prefix)
        environment = Environment(site.home / f"{prefix}-venv")
        if name == OURS:
            environment.install()
        proxies[name] = DelayingProxy(moto.port, loop, latency_ms=0)
        settings = models.settings() | {"storage": s3_storage(proxies[name].endpoint, "key", "secret", prefix)}
        servers[name] = site.enter_context(Server(environment, site.home / prefix, settings, {"python": HITS}))
    in_parallel(Server.start, servers.values())
    in_parallel(lambda server: rows.create_session(server, SESSION), servers.values())
    in_parallel(Server.wait_for_queues, servers.values())
    return servers, proxies


def without_times(answer):
    """Each server has its own copy of the files, with other times of modification."""
    if isinstance(answer, list):
        return list(map(without_times, answer))
    if isinstance(answer, dict):
        return {
            key: without_times(value) for key, value in answer.items() if key not in ("modTime", "timestamp_version")
        }
    return answer


def compare(label: str, servers: dict[str, Server], proxies: dict[str, DelayingProxy]) -> dict[str, Samples]:
    """The first request is not timed. Fails unless both servers give the same answers."""
    answers = {name: [] for name in servers}

    def call(name: str, _round: int = 0) -> None:
        answers[name].append(REQUESTS[label](servers[name], rows.WARM_TREE))

    in_parallel(call, servers)
    logs = {name: proxy.requests for name, proxy in proxies.items()}
    samples = measure(call, logs, warm=False, rounds=range(ROUNDS, ROUNDS), seconds=0, control=(UPSTREAM, OURS))
    for ours, upstream in zip(answers[OURS], answers[UPSTREAM], strict=True):
        if without_times(ours) != without_times(upstream):
            raise Failure(f"the answers to '{label}' differ\n{UPSTREAM}: {upstream}\n{OURS}: {ours}")
    return samples


def show_openviking(site: Site) -> None:
    print(f"Starting moto, an S3 server on this machine, and OpenViking {VERSION} once on each module.")
    print("Both have the same ov.conf, the same 102 files, and models that answer at once.")
    print("RAGFS has content_revalidate_ms: 60000. With the default, 0, each file that is read costs one request.")
    servers, proxies = start_servers(site)
    for proxy in proxies.values():
        proxy.latency_ms = LATENCY_MS
    print(f"\nEach S3 request now takes {LATENCY_MS} ms longer. Medians of {ROUNDS} repeated requests to OpenViking:\n")
    print(f"{'':16}{UPSTREAM:>27}{OURS:>27}{'speed-up':>11}")
    for label in REQUESTS:
        samples = compare(label, servers, proxies)
        cells = (
            f"{times.median_ms():7.0f} ms {statistics.median(call.total() for call in times.requests):4} S3 requests"
            for times in samples.values()
        )
        print(f"{label:16}{''.join(cells)}{samples[OURS].speedup_over(samples[UPSTREAM]):10.1f}x")
    print("\nBoth servers gave the same answers. moto itself is slow, so see bench/RESULTS.md for exact figures.")
