"""Every configuration in a Markdown file or in deploy/ passes `ragfs config check`.

A `yaml` block is a RAGFS configuration unless its first line is a comment that names another file. A `json` block is an
ov.conf if it has one of that file's storage sections. Here-documents that write such files are checked too.
"""

import re
import subprocess
from pathlib import Path

from harness.command import PROGRAM
from harness.support import BUILD, ROOT, run
from pages import blocks

OTHER_FILE = re.compile(r"# *(?!ragfs)[\w./-]*(?<!ragfs)\.ya?ml\b")
OTHER_PROGRAMS = ("alerts", "compose", "demo", "helm", "prometheus")  # prefixes of YAML files that are not ours
HERE_DOCUMENT = re.compile(
    r"(?P<name>[\w-]+\.ya?ml|ov\.conf)\b[^\n]*<< *'?(?P<end>\w+)'?\n(?P<text>.*?)^(?P=end)$", re.M | re.S
)


def configurations():
    """Yields the place, the file name and the text of each configuration."""
    names = run(["git", "ls-files", "-co", "--exclude-standard", "*.md", "deploy/*.yaml", "deploy/*.yml"], cwd=ROOT)
    for name in names.splitlines():
        file = ROOT / name
        if not file.exists():  # deleted, but not yet committed
            continue
        if file.suffix != ".md":
            if not file.name.startswith(OTHER_PROGRAMS):
                yield name, "ragfs.yaml", file.read_text()
            continue
        for block in blocks(file):
            place = f"{name}:{block.line}"
            if block.language in ("yaml", "yml") and not OTHER_FILE.match(block.text):
                yield place, "ragfs.yaml", block.text
            elif block.language == "json" and re.search(r'"(storage|agfs|cachefs|params)":', block.text):
                yield place, "ov.conf", block.text
            elif block.language == "sh":
                yield from (
                    (place, match["name"], match["text"])
                    for match in HERE_DOCUMENT.finditer(block.text)
                    if not match["name"].startswith(OTHER_PROGRAMS)
                )


def problem_of(file: Path, text: str) -> str:
    # The check opens a provider library, so a fake replaces the one that the reader is told to install.
    file.write_text(re.sub(r"/opt/[\w/]+\.so", str(BUILD / "libfake_provider.so"), text))
    result = subprocess.run(
        [PROGRAM, "config", "check", file.name],
        cwd=file.parent,
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    # This plugin needs an SDK that only the integration level installs. Invalid settings are reported before it.
    if 'provider "yuanrong" is not in this build' in result.stderr:
        return ""
    return f"exit code {result.returncode}: {result.stdout}{result.stderr}" if result.returncode else ""


def test_all_configurations_are_valid(tmp_path):
    found = list(configurations())
    assert {"ragfs.yaml", "ov.conf"} <= {name for _, name, _ in found} and len(found) > 15, "too few were found"
    problems = [f"{place}: {problem}" for place, name, text in found if (problem := problem_of(tmp_path / name, text))]
    assert not problems, "\n".join(problems)
