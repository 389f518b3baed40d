"""Applies the patches of this folder (see README.md).

usage: apply.py                 check that every patch applies
       apply.py SOURCE OUTPUT   write a patched copy of SOURCE, a path relative to the repository
"""

import re
import sys
from pathlib import Path

FOLDER = Path(__file__).resolve().parent
ROOT = FOLDER.parents[1]
PATCHES = sorted(FOLDER.glob("*.patch"))
SPACE_OR_COMMENTS = r"(?:\s|//[^\n]*\n)*"


def hunks():
    """Yields (patch name, source path, old text, new text) for each hunk of each patch."""
    for patch in PATCHES:
        for section in re.split(r"^--- .*\n\+\+\+ b/", patch.read_text(), flags=re.MULTILINE)[1:]:
            source, *bodies = re.split(r"^@@.*\n", section, flags=re.MULTILINE)
            for lines in map(str.splitlines, bodies):
                old = "\n".join(line[1:] for line in lines if line.startswith((" ", "-")))
                new = "\n".join(line[1:] for line in lines if line.startswith((" ", "+")))
                yield patch.name, source.strip(), old, new


def patched(source: str) -> str:
    """Returns the text of `source` with all its hunks applied."""
    text = (ROOT / source).read_text()
    for name, path, old, new in hunks():
        if path != source:
            continue
        tokens = re.findall(r"\w+|\S", re.sub(r"(^|\s)//.*", "", old))
        matches = list(re.finditer(r"^ *" + SPACE_OR_COMMENTS.join(map(re.escape, tokens)), text, re.MULTILINE))
        if len(matches) != 1:
            raise ValueError(f"{name}: this hunk matches {len(matches)} places in {source}, expected 1:\n{old}")
        text = text[: matches[0].start()] + new + text[matches[0].end() :]
    return '#include "ragfs/coordination/rules.h"\n#include "tests/mutants/named_mutant.h"\n' + text


def check() -> list[str]:
    """Applies every patch in memory. Returns the names of the patches that have at least one hunk."""
    for source in sorted({source for _, source, _, _ in hunks()}):
        if not source.endswith(".cc"):
            raise ValueError(f"{source}: only .cc files can be patched")
        patched(source)
    return sorted({name for name, _, _, _ in hunks()})


if __name__ == "__main__":
    if len(sys.argv) == 3:
        output = Path(sys.argv[2])
        output.parent.mkdir(parents=True, exist_ok=True)
        output.write_text(patched(sys.argv[1]))
    else:
        print(f"{len(check())} of {len(PATCHES)} patches apply")
