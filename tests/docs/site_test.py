"""MkDocs builds docs/ without warnings. The site has every page in its navigation, and no broken link."""

import html
import re
from urllib.parse import unquote

import pytest

from harness.support import ROOT, run


@pytest.mark.integration
def test_site_is_complete(tmp_path):
    run(["mkdocs", "build", "--strict", "--site-dir", tmp_path], cwd=ROOT)
    pages = sorted(str(page.relative_to(ROOT / "docs")) for page in (ROOT / "docs").rglob("*.md"))
    assert sorted(re.findall(r"[\w/-]+\.md$", (ROOT / "mkdocs.yml").read_text(), re.M)) == pages, "nav in mkdocs.yml"

    problems = []
    for name in pages:
        page = (tmp_path / name).with_suffix(".html")
        for link in re.findall(r'<(?:a|img) [^>]*\b(?:href|src)="(?![a-z]+:)([^"]+)"', page.read_text()):
            path, _, anchor = unquote(html.unescape(link)).partition("#")
            target = (page.parent / path).resolve() if path else page
            if not target.exists() or (anchor and f'id="{anchor}"' not in target.read_text()):
                problems.append(f"docs/{name}: broken link {link}")
    assert not problems, "\n".join(problems)
