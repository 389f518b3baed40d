"""Each setting, command, option, route, Python method and metric of a release stays, unless an upgrade step names it.

An upgrade step is a line of CHANGELOG.md under "Breaking changes", in a section above that of release 0.7.0.
"""

import re
from pathlib import Path

import pytest

from harness.support import ROOT
from public_names import public_names

RECORDED = {line for line in Path(__file__).with_name("names.txt").read_text().splitlines() if line[0] != "#"}


def upgrade_steps(changelog: str) -> list[set[str]]:
    """Returns the words that each step has in backquotes."""
    later_releases, found, _ = changelog.partition("\n## [0.7.0]")
    assert found
    sections = re.findall(r"^### Breaking changes\n(.*?)(?=^##|\Z)", later_releases, re.M | re.S)
    code = [" ".join(re.findall(r"`(.*?)`", line)) for line in "".join(sections).splitlines()]
    return [set(re.findall(r"[\w./{}-]+", text.replace("[]", ""))) for text in code]


def is_named(name: str, words: set[str]) -> bool:
    """A step may shorten a name to its last parts, such as `cache.shared`, `--force` or `/stat`."""
    kind, _, rest = name.partition(" ")
    if kind == "command":
        parts = rest.split()[1:]
        return words.issuperset(parts[-1:] if parts[-1].startswith("-") else parts)
    if kind == "route":
        path = rest.split()[1]
        return path in words or path.removeprefix("/api/v1") in words
    key, _, value = rest.partition("=")
    return any(f".{key}".endswith(f".{word}") for word in words) and (not value or value in words)


def unannounced(missing: set[str], changelog: str) -> list[str]:
    """A step that names a section, command or class also covers the names inside it."""
    steps = upgrade_steps(changelog)
    named = {name for name in missing if any(is_named(name, words) for words in steps)}
    inside = tuple(name + separator for name in named for separator in ". =")
    return sorted(name for name in missing - named if not name.startswith(inside))


def test_the_names_of_releases_stay():
    assert {name.split()[0] for name in RECORDED} == {"setting", "command", "route", "python", "metric"}
    gone = unannounced(RECORDED - public_names(), (ROOT / "CHANGELOG.md").read_text())
    assert not gone, 'keep these names, or name each in CHANGELOG.md under "Breaking changes":\n' + "\n".join(gone)


@pytest.mark.parametrize(
    "name, step, other_step",
    [
        ("setting storage.agfs.mounts.exclusive", "`mounts[].exclusive: true`", "`python.exclusive`"),
        ("setting log.format=json", "`format: json`", "`log.format`"),
        ("command ragfs cache top", "`ragfs cache top`", "`ragfs cache stats`"),
        ("command ragfs ls --human", "`ls --human`", "`ragfs ls`"),
        ("route GET /api/v1/stat", "`GET /stat`", "`/stat_many`"),
        ("python ragfs_python.RAGFSBindingClient.cat", "`cat()`", "cat"),
        ("metric ragfs_mounts", "`ragfs_mounts`", "`ragfs_mounts_total`"),
    ],
    ids=["setting", "value", "command", "option", "route", "method", "metric"],
)
def test_only_an_upgrade_step_excuses_a_missing_name(name, step, other_step):
    def changelog(heading: str, text: str) -> str:
        older = f"## [0.7.0]\n\n### Breaking changes\n\n- {step}\n"
        return f"## [Unreleased]\n\n### {heading}\n\n- {text} is removed.\n\n{older}"

    assert name in RECORDED
    assert unannounced({name}, changelog("Breaking changes", step)) == []
    assert unannounced({name}, changelog("Breaking changes", other_step)) == [name]
    assert unannounced({name}, changelog("Changed", step)) == [name]
