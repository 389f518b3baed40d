"""Rules about documentation: links, paths, the changelog and the package lists."""

import fnmatch
import re
import shutil
import subprocess
from pathlib import Path

import pytest

import source


def prose(name: str) -> str:
    """Returns the page without its code blocks and code spans."""
    text = re.sub(r"^```.*?^```", "", source.text(name), flags=re.M | re.S)
    return re.sub(r"`[^`\n]*`", "", text)


def anchors(name: str) -> set[str]:
    """Returns the anchors of the page's headings."""
    found = set()
    for heading in re.findall(r"^#+\s+(.*)$", re.sub(r"^```.*?^```", "", source.text(name), flags=re.M | re.S), re.M):
        found.add(re.sub(r"[^\w\- ]", "", heading.strip().lower()).replace(" ", "-"))
    return found


def test_docs_links():
    """Every relative link points to an existing file and heading."""
    problems = []
    for name in source.matching(".md"):
        for match in re.finditer(r"\]\(([^)\s]+)\)", prose(name)):
            target = match.group(1)
            if re.match(r"[a-z]+:", target):
                continue
            path, _, anchor = target.partition("#")
            place = (Path(name).parent / path) if path else Path(name)
            resolved = (source.ROOT / place).resolve()
            if not resolved.exists() or not resolved.is_relative_to(source.ROOT):
                problems.append(f"{name}: broken link {target}")
            elif anchor and resolved.suffix == ".md":
                page = str(resolved.relative_to(source.ROOT))
                assert anchor in anchors(page), f"{name}: {page} has no heading #{anchor}"
    assert not problems, "\n".join(problems)


def test_index_links_every_page():
    pages = {name.removeprefix("docs/") for name in source.matching(".md") if name.startswith("docs/")}
    assert pages - set(re.findall(r"\]\(([^)#]+)", prose("docs/index.md"))) == {"index.md"}


def test_mentioned_paths_exist():
    """Source paths that are mentioned in comments, scripts and documentation exist."""
    folders = "include/ragfs|ragfs|plugins|openviking|python|tools|tests|bench|examples|cmake|scripts|docs"
    mention = re.compile(rf"(?:{folders})/[\w/-]+\.(?:h|cc|py|md|sh|cmake)\b(?!\.\w)")
    known = {*source.files(), *source.public_headers(), "ragfs/build_config.h"}
    problems = []
    for name in source.text_files():
        if name == "CHANGELOG.md" or name.startswith(("tests/tidy/", "tests/fuzz/corpus/")):
            continue
        text = source.text(name)
        for match in mention.finditer(text):
            path = match.group(0)
            is_suffix = re.match(r"[\w/.}-]", text[max(match.start() - 1, 0) : match.start()])
            # NAME is a placeholder, and docs/ is also a common directory name in sample data.
            is_sample = "NAME" in path or (path.startswith("docs/") and name.endswith(("_test.cc", "_test.py")))
            if not is_suffix and not is_sample and path not in known and f"{Path(name).parent}/{path}" not in known:
                problems.append(f"{name}:{source.line_of(text, match.start())}: {path} does not exist")
    assert not problems, "\n".join(problems)


CHANGE_KINDS = ["Breaking changes", "Added", "Changed", "Deprecated", "Removed", "Fixed", "Security"]


def test_changelog():
    """The changelog has the form of keepachangelog.com, with one line per change, and the breaking ones first."""
    title, *releases = re.split(r"^## ", source.text("CHANGELOG.md"), flags=re.M)
    assert title.startswith("# Changelog\n")
    assert releases and releases[0].startswith("[Unreleased]\n")
    for number, release in enumerate(releases):
        head, *groups = re.split(r"^### ", release, flags=re.M)
        assert number == 0 or re.match(r"\[\d+\.\d+\.\d+\] - \d{4}-\d\d-\d\d\n", head), "expected [1.2.3] - 2026-12-31"
        kinds = [group.partition("\n")[0] for group in groups]
        assert kinds == [kind for kind in CHANGE_KINDS if kind in kinds], f"expected the order {CHANGE_KINDS}"
        for group in groups:
            for line in filter(None, group.splitlines()[1:]):
                assert re.fullmatch(r"- .{9,180}", line), f"expected '- what changed', within 180 characters: {line}"
                assert "**Breaking" not in line, f"move this under 'Breaking changes': {line}"


def test_runbook_has_every_alert():
    alerts = re.findall(r"- alert: (\w+)", source.text("deploy/alerts.yml"))
    assert alerts and re.findall(r"^\| `(Ragfs\w+)`", source.text("docs/operations/monitoring.md"), re.M) == alerts


def test_runbook_has_every_health_result():
    """The runbook quotes each reason of /health in bold."""
    rules = source.text("ragfs/runtime/health/health_rules.cc")
    reasons = set(re.findall(r'\((?:HealthState::)?(?:down|degraded),\s*"([^"]+)"', rules))
    reasons.update(*re.findall(r'\(down, \w+ \? "([^"]+)" : "([^"]+)"', rules))
    reasons.update(re.findall(r'Reason = "([^"]+)"', source.text("ragfs/runtime/health/health_rules.h")))
    states = re.findall(r'case State::\w+: return "(\w+)"', source.text("ragfs/cache/provider.cc"))
    reasons.update(f"the disk is {state}" for state in states if state != "serving")
    problems = re.findall(
        r'problems\.\w+_back\((?:fmt::format\()?"([^"]+)"', source.text("ragfs/server/routes/status.cc")
    )
    reasons.update(problem.replace("{}", "N") for problem in problems)
    assert len(reasons) >= 18, f"the detector found only {reasons}"
    assert reasons - set(re.findall(r'\*\*"([^"]+)"\*\*', source.text("docs/operations/monitoring.md"))) == set()


def package_lists() -> list[str]:
    return [name for name in source.files() if name.startswith("packages/")]


def alternatives(line: str) -> list[str]:
    """The package names on a line of the form `a` or `a (>= 1) | b*`, with an optional comment."""
    entry = line.partition("#")[0].strip()
    return [re.sub(r" \(>= [\d.]+\)$", "", name.strip()) for name in entry.split("|")] if entry else []


def test_packages():
    """Each section of a package list is sorted, and no list names a package twice."""
    for name in package_lists():
        seen, previous = set(), []
        for number, line in enumerate(source.lines(name), 1):
            packages = alternatives(line)
            assert not packages or previous <= packages, f"{name}:{number}: not sorted"
            for package in packages:
                assert re.fullmatch(r"[a-z0-9][a-z0-9+.*-]+", package), f"{name}:{number}: invalid package name"
                assert package not in seen, f"{name}:{number}: {package} is listed twice"
                seen.add(package)
            previous = packages


def listed_packages() -> set[str]:
    return {package for name in package_lists() for line in source.lines(name) for package in alternatives(line)}


def installed_with(packages: set[str]) -> set[str]:
    """Returns the packages and their installed transitive dependencies."""
    shown = subprocess.run(
        ["dpkg-query", "-W", "-f", "${Package}\t${Provides}\t${Pre-Depends}, ${Depends}\n"],
        capture_output=True,
        text=True,
        check=True,
    ).stdout
    needs, providers = {}, {}
    for line in shown.splitlines():
        package, provides, depends = line.split("\t")
        needs[package] = re.findall(r"(?:^|[,|])\s*([a-z0-9][a-z0-9+.-]+)", depends)
        for name in [package, *re.findall(r"(?:^|,)\s*([a-z0-9][a-z0-9+.-]+)", provides)]:
            providers.setdefault(name, set()).add(package)
    found, new = set(), {name for pattern in packages for name in fnmatch.filter(needs, pattern)}
    while new:
        found |= new
        new = {real for package in new for need in needs.get(package, []) for real in providers.get(need, ())} - found
    return found


@pytest.mark.skipif(not shutil.which("dpkg-query"), reason="requires dpkg")
def test_packages_provide_headers():
    """Every third-party header comes from a package in packages/*.txt or from one of its dependencies."""
    problems = []
    places = [Path("/usr/include"), *Path("/usr/include").glob("*-linux-gnu*")]
    included = {}
    for name in source.cpp():
        for header in re.findall(r"^\s*#\s*include <([^>]+)>", source.text(name), re.M):
            included.setdefault(header, name)
    paths = {str(place / header): header for header in included for place in places if (place / header).is_file()}
    owners = subprocess.run(["dpkg-query", "-S", *paths], capture_output=True, text=True, check=False).stdout
    provided = installed_with(listed_packages())
    assert owners, "dpkg knows none of the headers"
    for line in owners.splitlines():
        names, path = line.rsplit(": ", 1)
        owning = {name.strip().split(":")[0] for name in names.split(",")}
        if not owning & provided:
            header = paths[path]
            problems.append(f"{included[header]}: <{header}> needs {sorted(owning)} in packages/*.txt")
    assert not problems, "\n".join(problems)


def test_pages_exist():
    """The standard entry points of the repository exist."""
    for name in (
        "README.md",
        "LICENSE",
        "CHANGELOG.md",
        "CONTRIBUTING.md",
        "ARCHITECTURE.md",
        "docs/internals/cache.md",
        "docs/internals/formats.md",
        "packages/build.txt",
        "run",
        "test",
        ".ci/run",
    ):
        assert name in source.files(), f"{name} is missing"
