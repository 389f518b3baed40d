"""Races mutations of one file on several servers, and checks that some order of them explains all results."""

import json
import random
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from harness.support import rounds_until

FIRST = "first;"
KINDS = ("append", "append", "rename", "remove", "create", "write_if", "append_if", "remove_if")


@dataclass
class Call:
    """A mutation of the file "f". The kinds that end in "_if" require the content FIRST."""

    kind: str
    name: str  # the data, or the target of a rename
    result: str = ""  # "applied", "refused" (by the file's state), "failed" (not applied) or "unknown"
    start: float = 0
    end: float = 0

    def applied_to(self, files: dict) -> dict | None:
        """Returns None if the call must be refused."""
        old, others = files.get("f"), {name: text for name, text in files.items() if name != "f"}
        if (self.kind.endswith("_if") and old != FIRST) or (self.kind == "create" and old is not None):
            return None
        if self.kind.startswith(("remove", "rename")):
            return None if old is None else {**others, self.name: old} if self.kind == "rename" else others
        return {**others, "f": ((old or "") if self.kind.startswith("append") else "") + self.name}

    def next_states(self, files: dict) -> list[dict]:
        changed = self.applied_to(files)
        if changed is None:
            return [] if self.result == "applied" else [files]
        half_done = [{**files, **changed}] if self.kind == "rename" else []  # a rename in S3 copies first
        return {"applied": [changed], "refused": [], "failed": [files], "unknown": [files, changed, *half_done]}[
            self.result
        ]


def is_linearizable(files: dict, calls: list[Call], final: dict) -> bool:
    if not calls:
        return files == final
    return any(
        is_linearizable(state, [other for other in calls if other is not call], final)
        for call in calls
        if all(other.end >= call.start or other.result == "unknown" for other in calls)
        for state in call.next_states(files)
    )


def _run(server, directory: str, etag: str, call: Call) -> None:
    file = f"/api/v1/files?path={directory}/f"
    headers = {"If-Match": etag} if call.kind.endswith("_if") else {}
    if call.kind == "create":
        headers["If-None-Match"] = "*"
    request = {
        "rename": ("POST", f"/api/v1/rename?path={directory}/f", json.dumps({"newPath": f"{directory}/{call.name}"})),
        "remove": ("DELETE", file, None),
        "append": ("PUT", file + "&append=true", call.name),
    }.get(call.kind.removesuffix("_if"))
    call.start = time.monotonic()
    status, _, body = server.request(*(request or ("PUT", file, call.name)), headers)
    call.end = time.monotonic()
    is_unknown = b"outcome unknown" in body or b"repeat the move" in body
    call.result = {200: "applied", 404: "refused", 412: "refused"}.get(status, "unknown" if is_unknown else "failed")


def race(servers: list, root: str, rounds: int, seed: int, set_faulty=lambda _: None) -> Counter:
    """Runs at least `rounds`, and until each kind was applied. Returns how often each kind had each result.

    `set_faulty(bool)` brackets the racing calls of a round.
    """
    rng, totals = random.Random(seed), Counter()
    with ThreadPoolExecutor(len(servers)) as pool:
        for number in rounds_until(lambda: all(totals[kind, "applied"] for kind in KINDS), at_least=rounds):
            directory = f"{root}/{number}"
            assert servers[0].request("POST", f"/api/v1/directories?path={directory}")[0] < 300
            etag = servers[0].request("PUT", f"/api/v1/files?path={directory}/f", FIRST)[1]["ETag"]
            plans = [[Call(rng.choice(KINDS), f"{slot}.{step}-") for step in range(2)] for slot in range(len(servers))]
            set_faulty(number % 2 == 1)
            list(pool.map(lambda server, plan: [_run(server, directory, etag, call) for call in plan], servers, plans))
            set_faulty(False)
            calls, final = sum(plans, []), {}
            for name in ["f", *(call.name for call in calls if call.kind == "rename")]:
                status, _, body = rng.choice(servers).request("GET", f"/api/v1/files?path={directory}/{name}")
                assert status in (200, 404), body
                if status == 200:
                    final[name] = body.decode()
            assert is_linearizable({"f": FIRST}, calls, final), "\n".join(map(str, [directory, final, *calls]))
            totals.update((call.kind, call.result) for call in calls)
    return totals
