"""Every log line has a time and a level, as text or as JSON, and every 5xx is logged or counted."""

import json
import re
import shlex

import pytest

from harness.command import try_ragfs
from harness.reloading import ReloadableServer, python_module, text_of
from harness.support import wait_until

TIME = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z"
HOSTILE = "%22%0A2026-01-01T00:00:00.000Z%20error%20action=forged%FF%5C"
UNSUPPORTED = "/api/v1/readlink?path=/local/f"  # 501


def records(text: str, form: str) -> list[dict]:
    """Returns the level, the action and the text of each line, and checks its time."""
    found = []
    for line in text.splitlines():
        if form == "json":
            record = json.loads(line)
        else:
            match = re.match(r"(?P<time>\S+) (?P<level>\w+) (action=(?P<action>\w+))?", line)
            record = match.groupdict() if match else {"time": ""}
        assert re.fullmatch(TIME, record["time"]) and record["level"] in ("debug", "info", "warn", "error"), line
        found.append({"action": None, **record, "line": line})
    return found


@pytest.mark.parametrize("form", ["text", "json"])
def test_server_logs(form):
    arguments = ["--access-log", "-", *(["--log-format", "json"] if form == "json" else [])]
    few_files = ["sh", "-c", 'ulimit -n 1024; exec "$@"', "sh"]  # causes a warning at the start
    tiny = [{"path": "/tiny", "type": "memfs", "capacity_bytes": 4096}]
    with ReloadableServer(arguments=arguments, mounts=tiny, prefix=few_files) as server:
        assert server.request("GET", f"/api/v1/stat?path=/memfs/{HOSTILE}")[0] == 404
        status, _, reply = server.request("PUT", f"/api/v1/files?path=/tiny/{HOSTILE}", b"x" * 5000)
        assert status == 507 and server.stop() == 0
        lines = records(server.stderr(), form)
    events = [(line["level"], line["action"]) for line in lines]
    for event in (
        ("info", "server_started"),
        ("info", "request"),
        ("error", "request"),
        ("error", "request_failed"),
        ("info", "server_stopping"),
    ):
        assert events.count(event) == 1, (event, lines)
    assert not any(action == "forged" for _, action in events)
    assert any(line["level"] == "warn" and "server.max_connections" in line["line"] for line in lines)
    failure = lines[events.index(("error", "request_failed"))]["line"]
    words = shlex.split(json.loads(failure)["message"] if form == "json" else failure)
    fields = [word.partition("=")[::2] for word in words if "=" in word]
    assert [key for key, _ in fields] == ["action", "status", "remote", "token", "method", "route", "path", "error"]
    assert re.search("status=507 .*method=PUT route=/api/v1/files path=/tiny/.* error=.", " ".join(words)), failure
    assert b"see the server's log" in reply and "see the server's log" not in failure, "the log has the full message"


def test_every_5xx_is_logged_or_counted():
    requests = 1000
    with ReloadableServer() as server:
        one = f"GET {UNSUPPORTED} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()
        assert sum(server.raw(one * 100).count(b"HTTP/1.1 501") for _ in range(requests // 100)) == requests

        def logged() -> int:
            return server.stderr().count("error action=request_failed status=501")

        def suppressed() -> int:
            return sum(map(int, re.findall(r"error action=log_lines_suppressed count=(\d+)", server.stderr())))

        assert wait_until(lambda: logged() + suppressed() == requests), (logged(), suppressed())
        seconds = {line[:19] for line in server.stderr().splitlines() if "action=request_failed" in line}
        assert logged() <= 50 * len(seconds), "a second of the wall clock overlaps two periods of the limit"


@pytest.mark.parametrize("form", ["text", "json"])
def test_python_module_log(tmp_path, form):
    with (
        open(tmp_path / "stderr", "w") as stderr,
        python_module({"log": {"format": "json"}} if form == "json" else None, stderr) as module,
    ):
        module.mount("memfs", "/m", {"unknown_option": 1})
    [line] = [line for line in records(text_of(tmp_path / "stderr"), form) if "unknown_option" in line["line"]]
    assert line["level"] == "warn"


def test_errors_of_commands_stay_plain(tmp_path):
    result = try_ragfs("--root", tmp_path, "cat", "/none")
    assert result.stderr.startswith("ragfs: cat: not found: /none\n")
