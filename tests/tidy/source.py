"""Lists and reads the project's files, and strips comments and strings from C++. Results are cached."""

import re
import subprocess
from functools import cache
from pathlib import Path

from harness.support import ROOT


@cache
def files() -> list[str]:
    """Returns all tracked files and all new files that are not ignored, relative to the project root."""
    done = subprocess.run(
        ["git", "ls-files", "-co", "--exclude-standard"], cwd=ROOT, capture_output=True, text=True, check=True
    )
    return sorted(name for name in set(done.stdout.splitlines()) if (ROOT / name).is_file())


def matching(*endings: str) -> list[str]:
    return [name for name in files() if name.endswith(endings)]


def text_files() -> list[str]:
    return [name for name in files() if not name.endswith((".zst", ".xz", ".png", ".bin"))]


@cache
def cpp() -> list[str]:
    return matching(".cc", ".h")


def headers() -> list[str]:
    return matching(".h")


def scripts() -> list[str]:
    """Returns the Python and shell scripts, including those without a file extension."""
    found = matching(".py", ".sh")
    for name in files():
        if "." not in Path(name).name or name.startswith(".ci/"):
            with (ROOT / name).open("rb") as opened:
                if opened.read(2) == b"#!":
                    found.append(name)
    return sorted(set(found))


@cache
def text(name: str) -> str:
    return (ROOT / name).read_text(errors="replace")


def lines(name: str) -> list[str]:
    return text(name).split("\n")


TOKEN = re.compile(
    r"""//[^\n]*|/\*.*?\*/|R"(?P<mark>[^()\\ ]{0,16})\(.*?\)(?P=mark)"|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])+'""",
    re.DOTALL,
)
DIGIT_SEPARATOR = re.compile(r"'(?<=[0-9a-fA-F]')(?=[0-9a-fA-F]{3})")


def blank(content: str) -> str:
    """Replaces every character except newlines with a space."""
    return "\n".join(" " * len(line) for line in content.split("\n"))


def strip(content: str) -> str:
    """Blanks the comments, strings and character literals of C++ code. Every line keeps its number and length."""

    def replace(match: re.Match) -> str:
        token = match.group(0)
        return f'"{blank(token[1:-1])}"' if token[0] in '"R' else blank(token)

    # Digit separators (10'000) would look like character literals.
    return TOKEN.sub(replace, DIGIT_SEPARATOR.sub("_", content))


@cache
def code(name: str) -> str:
    return strip(text(name))


def line_of(content: str, offset: int) -> int:
    return content.count("\n", 0, offset) + 1


@cache
def public_headers() -> frozenset[str]:
    return frozenset(name.removeprefix("include/") for name in headers() if name.startswith("include/"))


@cache
def includes(name: str) -> list[tuple[int, str]]:
    """Returns (line, path relative to the project root) for each #include "..." and each #include <ragfs/...>."""
    found = re.finditer(r'#include (?:"|<(?=ragfs/))([^">]+)[">]', text(name))
    root = "examples/" if name.startswith("examples/") else ""  # a separate project
    return [
        (line_of(text(name), match.start()), ("include/" if match[1] in public_headers() else root) + match[1])
        for match in found
        if match.start() == 0 or text(name)[match.start() - 1] == "\n"
    ]


@cache
def closure(name: str) -> frozenset[str]:
    """Returns the file and all project headers that it includes, directly or indirectly."""
    seen, todo = set(), [name]
    while todo:
        current = todo.pop()
        if current in seen or not (ROOT / current).is_file():
            continue
        seen.add(current)
        todo += [path for _, path in includes(current)]
    return frozenset(seen)


def compiled_by(entry: dict) -> list[str]:
    """Returns the source files of an entry of compile_commands.json. A unity file stands for those that it includes."""
    file = Path(entry["file"])
    paths = re.findall(r'#include "(.+)"', file.read_text()) if file.parent.name == "Unity" else [str(file)]
    return [path.removeprefix(f"{ROOT}/") for path in paths]


def file_local_names(text: str) -> set[str]:
    """Returns the functions, types and constants that are declared in anonymous namespaces."""
    names = set()
    for block in re.findall(r"^namespace \{\n(.*?)^\}  // namespace$", text, re.DOTALL | re.MULTILINE):
        for pattern in (
            r"^[A-Za-z][^\n(=]*[ &*]([a-z_0-9]+)\(",
            r"^(?:class|struct|enum class) (\w+)[^;\n]*\{",
            r"^const(?:expr)? [^\n(={]*[ &*](k[A-Z]\w*)",
        ):
            names.update(re.findall(pattern, block, re.MULTILINE))
    return names
