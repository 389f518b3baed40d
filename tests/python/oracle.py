"""The oracle: a fixed list of calls (oracle_calls.txt) and their results, each a value or an exception.

record() runs the calls on a module, and differences() compares the results with upstream's (oracle_calls.json). Times,
UUIDs and the work directory are normalised. As a program, this prints the results of ragfs_python as JSON:

    PYTHONPATH=build/debug/python:tests python3 tests/python/oracle.py WORK_DIRECTORY
"""

import asyncio
import json
import re
import shutil
import sys
from pathlib import Path

from harness import stand_in
from harness.support import wait_for_file_events

HERE = Path(__file__).resolve().parent
MAX_BYTES_SHOWN = 600
UUID = re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}")
WAITED = re.compile(r"after \d+ms")
EPOCH = re.compile(r'("timestamp":)\d+(\.\d+)?')
TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z")
TREE = {
    "a.md": b"one needle\ntwo\nthree needle line end\n",
    "b.txt": b"needle in txt\r\nNEEDLE up\r\n",
    ".hid.md": b"needle hidden\n",
    "sub/c.md": b"ctx before\nneedle c\nctx after\n",
    "sub/deep/d.md": b"needle d",
    ".hdir/e.md": b"needle e\n",
    "bin.md": b"\x00\x01needle bin\n",
    "uni.md": "\u4e2d\u6587 needle\n".encode(),
    "bad.md": b"\xff\xfe needle bad\n",
    "ignored.log": b"needle ignored\n",
    ".gitignore": b"*.log\n",
    "Z.md": b"zed needle\n",
}


def normalised_text(text: str, work: str) -> str:
    text = UUID.sub("UUID", text.replace(work, "TMP"))
    return WAITED.sub("after Nms", EPOCH.sub(r"\1EPOCH", TIME.sub("TIME", text)))


def normalised(value, work: str):
    if isinstance(value, dict):
        out = {}
        for key in sorted(value, key=str):
            item = value[key]
            if key == "timestamp_version" or (key == "size" and "line" in value):
                continue  # OpenViking 0.5.2 lacks these keys; results_test.py checks them
            if key == "matches":  # the order of files is not defined
                item = sorted(item, key=lambda match: (match["file"], match["line"]))
            if key == "size" and value.get("isDir"):
                item = "DIRSIZE"
            out[key] = normalised(item, work)
        return out
    if isinstance(value, (list, tuple)):
        return [normalised(item, work) for item in value]
    if isinstance(value, bytes):
        short = len(value) < MAX_BYTES_SHOWN
        return {"bytes": normalised_text(value.decode("latin1"), work) if short else f"len {len(value)}"}
    return normalised_text(value, work) if isinstance(value, str) else value


class Names:
    """The names used in oracle_calls.txt: c is the client, c2() a second client, W the work directory; see all()."""

    def __init__(self, module, work: str, pathlock: str):
        self.module, self.work = module, work
        self.first = self.client("oracle", pathlock=pathlock)
        self.second, self.kept = None, {}

    def client(self, service: str, pathlock: str = "filesystem"):
        return self.module.RAGFSBindingClient(
            config={
                "service_name": service,
                "log": {"level": "ERROR", "output": "stderr"},
                "pathlock": {"provider": pathlock},
            }
        )

    def new_second(self) -> str:
        shutil.rmtree(f"{self.work}/root2", ignore_errors=True)
        Path(self.work, "root2").mkdir()
        self.second = self.client("oracle2")
        return "new client"

    def keep(self, name: str, value):
        self.kept[name] = value
        return value

    def make_tree(self, path: str) -> str:
        for name, data in TREE.items():
            file = Path(f"{self.work}/root{path[len('/local') :]}", name)
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(data)
        wait_for_file_events()
        return "tree made"

    @staticmethod
    def awaited(function):
        async def call():
            return await function()

        return asyncio.run(call())

    def all(self) -> dict:
        return {
            "c": self.first,
            "c2": lambda: self.second,
            "N": self.new_second,
            "R": self.module.RAGFSBindingClient,
            "M": self.module,
            "W": self.work,
            "T": self.make_tree,
            "A": self.awaited,
            "V": self.kept,
            "lease": self.keep,
            "json": json,
            "L": lambda path: [(x["name"], x["isDir"]) for x in self.first.ls(path)],
            "L2": lambda path: [(x["name"], x["isDir"]) for x in self.second.ls(path)],
        }


def outcome(expression: str, names: dict, work: str) -> dict:
    try:
        value = eval(expression, names)
    except Exception as error:
        return {"error": type(error).__name__, "message": normalised_text(str(error), work)}
    if isinstance(value, names["R"]):
        value = "<client>"
    result = {"ok": normalised(value, work)}
    try:
        json.dumps(result)
    except TypeError:
        return {"ok": f"<{type(value).__name__}>"}
    return result


def record(module, work: str, pathlock: str = "filesystem") -> list[dict]:
    shutil.rmtree(work, ignore_errors=True)
    Path(work, "root").mkdir(parents=True)
    Path(work, "afile").touch()
    names, rows, group = Names(module, work, pathlock).all(), [], ""
    for line in (HERE / "oracle_calls.txt").read_text().splitlines():
        if line.startswith("#"):
            group = line[2:]
        else:
            rows.append({"group": group, "call": line, **outcome(line, names, work)})
    return rows


def result_of(row: dict) -> dict:
    """Returns the part of a row that is compared. The message of a TypeError comes from Python and is ignored."""
    if row.get("error") == "TypeError":
        return {"error": "TypeError"}
    return {key: row[key] for key in ("ok", "error", "message") if row.get(key) is not None or key in row}


def differences(actual: list[dict], expected: list[dict], allowed: list[dict]) -> list[str]:
    """Describes each call whose results differ. A row of `allowed` is {group?, call, ours, why}."""
    by_call, texts = {}, []
    for row in expected:
        by_call.setdefault((row["group"], row["call"]), []).append(row)
    for row in actual:
        upstream = by_call[row["group"], row["call"]].pop(0)
        ours = result_of(row)
        if ours == result_of(upstream):
            continue
        if any(
            rule["call"] == row["call"] and rule.get("group", row["group"]) == row["group"] and rule["ours"] == ours
            for rule in allowed
        ):
            continue
        texts.append(
            f"[{row['group']}] {row['call']}\n  upstream {json.dumps(result_of(upstream))[:400]}\n"
            f"  ours     {json.dumps(ours)[:400]}"
        )
    return texts


if __name__ == "__main__":
    try:
        import openviking.pyagfs  # noqa: F401
    except ImportError:
        stand_in.install()
    import ragfs_python

    lock_provider = sys.argv[2] if len(sys.argv) > 2 else "filesystem"
    json.dump(record(ragfs_python, sys.argv[1], lock_provider), sys.stdout)
