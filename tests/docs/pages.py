"""Runs the shell and Python examples of a Markdown page in one shell, and compares their output with the page.

A `text` block directly after an example is its expected output. Each of its lines must be printed, in that order, and
"..." matches any text. Uses only the standard library.

As a program, it follows the given pages, or sections such as "PAGE#Heading", in the clone. That includes the commands
that install and compile, which change the machine, so only scripts/check_fresh_install.sh does it.
"""

import os
import re
import sys
import tempfile
import textwrap
from pathlib import Path
from typing import NamedTuple

from harness.fake_models import FakeModels
from harness.support import ROOT, reserved_port, run

# Never run from a page: the first does not exit, and the second runs these tests. check_fresh_install.sh runs both.
# The demos have their own tests.
ENTRY_POINTS = re.compile(r"\./(run( --demo \w+)?|test) *(#.*)?$|docker compose ")
# Commands that install or compile. The tests replace them with the existing build; check_fresh_install.sh runs them.
SETUP = re.compile(r"(sudo apt-get|scripts/install_packages\.sh|\./run --exit|cmake|python3 -m venv|pip install)\b")
# Without these, OpenViking's libraries ask the internet for a price list, and AWS's metadata service for credentials.
OFFLINE = {"LITELLM_LOCAL_MODEL_COST_MAP": "True", "AWS_EC2_METADATA_DISABLED": "true"}
END_OF_BLOCK = "--- end of the example ---"


class Block(NamedTuple):
    line: int
    language: str
    text: str
    follows_block: bool  # only blank lines separate it from the previous block


def blocks(page: Path, heading: str = "") -> list[Block]:
    """Returns the blocks of the page, or only those of the second-level section with that heading."""
    text = page.read_text()
    if heading:
        before, section = text.split(f"\n## {heading}\n")
        text = "\n" * (before.count("\n") + 2) + section.split("\n## ")[0]  # keeps the line numbers
    return [
        Block(
            text.count("\n", 0, match.start()) + 1,
            match[1],
            textwrap.dedent(match[2]),
            text[: match.start()].rstrip().endswith("```"),
        )
        for match in re.finditer(r"^ *```(\w*)\n(.*?)^ *```$", text, re.M | re.S)
    ]


def script_of(examples: list[Block], is_skipped) -> str:
    lines = [
        "set -e -o pipefail",
        "exec 2>&1",
        "trap 'kill $(jobs -p) 2> /dev/null || true' EXIT",
    ]  # after a failure, a server would keep the pipe open
    for block in examples:
        if block.language == "python":
            lines.append(f"python3 - << 'END_OF_PYTHON'\n{block.text}END_OF_PYTHON")
        else:
            lines += [line for line in block.text.splitlines() if not ENTRY_POINTS.match(line) and not is_skipped(line)]
        # `set -e` alone ignores a failure on the left of &&.
        lines += ["(exit $?)", f"echo '{END_OF_BLOCK}'"]
    return "\n".join([*lines, "wait\n"])  # the page must stop its servers


def check_output(place: str, expected: str, output: str) -> None:
    position = 0
    for line in expected.splitlines():
        found = re.compile(".*".join(map(re.escape, line.split("..."))) + "$", re.M).search(output, position)
        assert found, f"{place}: the example did not print {line!r}, but:\n{output}"
        position = found.end()


def follow(
    page: Path, folder: Path, is_skipped, variables: dict[str, str], heading: str = "", timeout_s: float = 500
) -> None:
    """Runs the page or section in `folder` with only these variables and OFFLINE. Fails on an error or another output.

    The default ports are replaced with free ones, and OpenAI with a stand-in on loopback.
    """
    found = blocks(page, heading)
    examples = [block for block in found if block.language in ("sh", "python")]
    assert examples, f"{page} has no examples"
    with (
        reserved_port() as ragfs_port,
        reserved_port() as openviking_port,
        FakeModels() as models,
        tempfile.NamedTemporaryFile("w", suffix=".sh") as script,
    ):
        ports = {"8080": str(ragfs_port), "1933": str(openviking_port)}
        text = re.sub(r"\b(8080|1933)\b", lambda match: ports[match[0]], script_of(examples, is_skipped))
        script.write(text.replace("https://api.openai.com/v1", models.url))
        script.flush()
        settings = [f"{name}={value}" for name, value in (variables | OFFLINE).items()]
        output = run(["env", "-i", *settings, "bash", script.name], cwd=folder, timeout=timeout_s)
    print(output)
    outputs = dict(zip(examples, output.split(END_OF_BLOCK)))
    for example, block in zip(found, found[1:]):
        if block.language == "text" and block.follows_block and example in outputs:
            check_output(f"{page}:{block.line}", block.text, outputs[example])


def main() -> None:
    done = set()

    def is_repeated(line: str) -> bool:
        """Several pages install the module. Compiling it once is enough."""
        repeated = line == "pip install ." and line in done
        done.add(line)
        return repeated

    for name in sys.argv[1:]:
        print(f"Following {name}", flush=True)
        page, _, heading = name.partition("#")
        follow(ROOT / page, ROOT, is_repeated, dict(os.environ), heading, timeout_s=7200)
    print(f"followed {len(sys.argv) - 1} pages")


if __name__ == "__main__":
    main()
