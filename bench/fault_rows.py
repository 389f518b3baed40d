"""The rows of `bench/run s3_rounds` in which S3 requests fail. The servers run one after the other."""

import contextlib
from pathlib import Path

from delayed_s3 import tls_proxy
from harness.fake_models import FakeModels
from harness.message_faults import SingleFaults, chat_under_faults, stalls_after_single_faults
from harness.openviking_environment import Environment
from harness.openviking_server import Server, s3_storage
from harness.s3_deviations import both
from harness.s3_faults import AllConditions, RandomFaults
from harness.s3_proxy import S3Proxy
from harness.s3_servers import KEY, SECRET
from paired import print_table, progress
from store_tls import trust_variables

FAULT_RATIO = 0.005
SHOWN_CASES = 12
# The rows of each server. Only the first has a store that enforces all conditions.
SERVERS = {
    "enforcing": ("fault_stall_s", "chat"),
    "minio": ("minio_fault_stall_s", "minio_chat"),
    "upstream": ("upstream_chat",),
}
FAULT_ROWS = [row for rows in SERVERS.values() for row in rows]


@contextlib.contextmanager
def running_server(name: str, work: Path, minio: str, models: FakeModels, handler):
    environment = Environment(work / f"venv_{name}")
    if name != "upstream":
        environment.install()
    with S3Proxy(minio, both(handler, AllConditions(minio)) if name == "enforcing" else handler) as proxy:
        storage = s3_storage(tls_proxy(proxy.port, latency_ms=0).endpoint, KEY, SECRET, f"faults-{name}")
        with Server(environment, work / name, {**models.settings(), "storage": storage}, **trust_variables()) as server:
            server.start()
            server.wait_for_queues()
            yield server


def summarize_stalls(row: str, cases: dict) -> dict:
    seconds = {case: max(stall.seconds for stall in stalls) for case, stalls in cases.items()}
    print(f"\n{row}: the slowest of {len(cases)} cases; seconds of the message and of the next")
    for case in sorted(seconds, key=seconds.get, reverse=True)[:SHOWN_CASES]:
        print(*(f"{stall.seconds:6.2f}{'*' if stall.refusals else ' '}" for stall in cases[case]), case)
    refusals = sum(stall.refusals for stalls in cases.values() for stall in stalls)
    print(f"refusals (*): {refusals}", flush=True)
    stem = row.removesuffix("stall_s")
    return {row: round(max(seconds.values()), 2), f"{stem}cases": len(cases), f"{stem}refusals": refusals}


def measure_faults(rows: list[str], work: Path, minio: str, models: FakeModels, is_quick: bool) -> dict:
    result, chats = {}, {}
    for name, offered in SERVERS.items():
        if not (wanted := [row for row in offered if row in rows]):
            continue
        single, random = SingleFaults(), RandomFaults(seed=1)
        with running_server(name, work, minio, models, both(single, random)) as server:
            for row in wanted:
                progress(row)
                if row.endswith("chat"):
                    messages = 4 if is_quick else 12
                    chats[row] = chat_under_faults(server, minio, f"faults-{name}", random, FAULT_RATIO, messages)
                else:
                    faults_per_read = 2 if not is_quick else 1 if name == "enforcing" else 0
                    result |= summarize_stalls(row, stalls_after_single_faults(server, single, faults_per_read))
    if chats:
        print_table(f"messages of concurrent sessions while {FAULT_RATIO:.1%} of the S3 requests fail", chats)
    return result | chats
