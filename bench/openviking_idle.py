"""The row `idle` of `bench/run openviking` on S3: the price of the requests of servers that nobody uses."""

import time

from fleet_storage import DOLLARS_PER_MILLION, MONTH_S
from openviking_rows import WARM_TREE, add_message, create_session, ls, read
from openviking_servers import BenchServer
from paired import in_parallel, progress

IDLE_SERVERS = ["upstream_default", "ours_checked"]
SETTLE_S = 15 * 60 + 10  # RAGFS keeps its entries and its lease valid for 15 minutes after a read
COUNTED_S = 5 * 60  # the period of OpenViking's slowest frequent jobs


class IdleCost:
    """Uses each of `servers` briefly. They must get no further request."""

    def __init__(self, servers: dict[str, BenchServer]) -> None:
        self._servers = servers
        in_parallel(self._use, servers.values())
        self._from_s = time.monotonic() + SETTLE_S

    @staticmethod
    def _use(server: BenchServer) -> None:
        ls(server, WARM_TREE)
        read(server, WARM_TREE)
        create_session(server, "chat")
        add_message(server, "chat")

    def result(self) -> dict[str, object]:
        """Waits for the end of the counted period."""
        until_s = self._from_s + COUNTED_S
        progress(f"s3: idle for another {max(until_s - time.monotonic(), 0):.0f} s")
        time.sleep(max(until_s - time.monotonic(), 0))
        dollars, requests = {}, {}
        for name, server in self._servers.items():
            counted = [request for request in server.requests if self._from_s <= request.time_s < until_s]
            methods = [request.text.split()[0] for request in counted]
            dollars[name] = round(sum(map(DOLLARS_PER_MILLION.__getitem__, methods)) / 1e6 * MONTH_S / COUNTED_S, 2)
            kinds = [f"{request.kind} {method}" for request, method in zip(counted, methods, strict=True)]
            requests[name] = {kind: kinds.count(kind) for kind in sorted(set(kinds))}
        upstream, ours = (dollars[name] for name in IDLE_SERVERS)
        return {"dollars": dollars, "s3_requests": requests, "dollars_over_upstream": ours / upstream}
