"""Grep stays within its memory on huge lines, and within its CPU time on short ones."""

import json
import os
import random
import subprocess
import time

import pytest

from harness.command import PROGRAM, try_ragfs
from harness.server import Server
from harness.support import FULL

pytestmark = pytest.mark.integration
MIB = 1 << 20
LINE_BYTES = (60 if FULL else 4) * MIB


def grep(server, **fields):
    return server.request("POST", "/api/v1/grep", json.dumps({"path": "/local/f", "pattern": "x", **fields}))


def test_escaping_does_not_multiply_the_memory_of_a_line():
    line = "x" + "\1" * LINE_BYTES + "\u4e2d" * 50_000
    with Server() as server:
        (server.data / "f").write_text(f"before\n{line}\nafter x\n")
        limit_bytes = server.peak_memory_bytes() + 3 * LINE_BYTES + 24 * MIB
        first, second, summary = map(json.loads, filter(None, grep(server, stream=True)[2].splitlines()))
        assert (first["content"] == line, second["line"], summary["count"]) == (True, 3, 2)
        assert server.peak_memory_bytes() < limit_bytes

        with subprocess.Popen(
            [PROGRAM, "--json", "--root", server.data, "grep", "x", "/f"], stdout=subprocess.PIPE
        ) as command:
            assert b"\\u0001" in command.stdout.read(MIB)
            with open(f"/proc/{command.pid}/status") as status:
                assert int(status.read().split("VmHWM:")[1].split()[0]) << 10 < limit_bytes


def test_long_lines_and_their_context_are_valid_json():
    line = '\u4e2d"\1' * 30_000
    with Server() as server:
        (server.data / "f").write_text(f"{line}\nx{line}\nx\n")
        first, second = json.loads(grep(server, before_context=1)[2])["matches"]
        assert first["metadata"] == {"before": [{"line": 1, "content": line}], "after": []}
        assert first["content"] == second["metadata"]["before"][0]["content"] == "x" + line


@pytest.mark.parametrize(
    "byte, pattern, error",
    [(b"\xff", "x", b"longer than 64 MiB"), (b"\1", r"\b{start}x", b"too expensive")],
    ids=["invalid", "framed"],
)
def test_a_line_that_grows_when_it_is_decoded_is_limited(byte, pattern, error):
    with Server() as server:
        (server.data / "f").write_bytes(b"x" + byte * 60 * MIB)
        assert error in grep(server, pattern=pattern)[2] and server.peak_memory_bytes() < 256 * MIB


def test_short_lines_count_against_the_cpu_budget(tmp_path):
    generator = random.Random(1)
    (tmp_path / "f").write_text("".join("".join(generator.choices("ab", k=79)) + "\n" for _ in range(3277)))

    def run(alternatives) -> tuple[str, float]:
        before = os.times().children_user
        result = try_ragfs("--root", tmp_path, "grep", "|".join(alternatives), "/f")
        return result.stderr, os.times().children_user - before

    errors, cpu_s = run(
        "".join(generator.choices([".", "[ab]", "[a-c]", "[a-d]", "a"], k=22)) + "[yz]" for _ in range(450)
    )
    assert "too expensive" in errors and cpu_s < 4, cpu_s
    assert run("".join(generator.choices("abcdef", k=12)) for _ in range(450))[0] == "", "a list of words is cheap"


def test_the_timeout_ends_the_output_of_a_long_line(tmp_path):
    (tmp_path / "f").write_text("x" + "\1" * MIB)
    with subprocess.Popen(
        [PROGRAM, "--json", "--timeout", "2", "--root", tmp_path, "grep", "x", "/f"], stdout=subprocess.PIPE
    ) as command:
        command.stdout.read(1)
        time.sleep(2)  # the timeout passes while the pipe is full
        assert len(command.stdout.read()) < 3 * MIB and command.wait() > 2
