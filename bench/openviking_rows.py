"""The data and the requests of `bench/run openviking`. Each request checks its result, so a wrong answer cannot win."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from harness.openviking_server import Api
from paired import in_parallel

RESOURCES = "viking://resources"
WARM_TREE = "warm"
DIRECTORIES, PAGES = 20, 3  # in a tree; in each of its directories
SESSIONS, MESSAGES = 5, 2
IMPORTED_DIRECTORIES, IMPORTED_PAGES = 2, 2
ABSTRACT = "Notes on one topic."


def page(directory: int, number: int) -> str:
    rare = "The heron wades through the marsh.\n" if number == 0 else ""
    return f"# Page {directory}.{number}\n\n{rare}" + "Some ordinary words about the topic of this page.\n" * 20


def write_tree(root: Path) -> None:
    """A resource as an import leaves it: each directory has an abstract and an overview."""
    for directory in range(DIRECTORIES):
        (root / f"d{directory:02}").mkdir(parents=True)
        for number in range(PAGES):
            (root / f"d{directory:02}" / f"p{number}.md").write_text(page(directory, number))
    for folder in [root, *root.iterdir()]:
        (folder / ".abstract.md").write_text(ABSTRACT)
        (folder / ".overview.md").write_text(f"# Overview\n\n{ABSTRACT}\n")


def read(api: Api, tree: str) -> str:
    text = api.call("GET", "content/read", uri=f"{RESOURCES}/{tree}/d07/p1.md")
    assert text == page(7, 1)
    return text


def abstract(api: Api, tree: str) -> None:
    assert api.call("GET", "content/abstract", uri=f"{RESOURCES}/{tree}/d07") == ABSTRACT


def ls(api: Api, tree: str) -> list:
    nodes = api.call("GET", "fs/ls", uri=f"{RESOURCES}/{tree}")
    assert [node["abstract"] for node in nodes] == [ABSTRACT] * DIRECTORIES, nodes
    return nodes


def walk(api: Api, tree: str) -> None:
    assert len(api.call("GET", "fs/tree", uri=f"{RESOURCES}/{tree}")) == DIRECTORIES * (1 + PAGES)


def glob(api: Api, tree: str) -> None:
    found = api.call("POST", "search/glob", {"uri": f"{RESOURCES}/{tree}", "pattern": "**/p1.md"})
    assert len(found["matches"]) == DIRECTORIES, found


def grep(api: Api, tree: str) -> list:
    found = api.call("POST", "search/grep", {"uri": f"{RESOURCES}/{tree}", "pattern": "heron|egret"})
    assert len(found["matches"]) == DIRECTORIES, found
    return sorted(found["matches"], key=lambda match: match["uri"])  # upstream's order varies


def create_session(api: Api, name: str) -> None:
    assert api.call("POST", "sessions", {"session_id": name})["session_id"] == name


def add_message(api: Api, session: str) -> dict:
    return api.call("POST", f"sessions/{session}/messages", {"role": "user", "content": "Where does the heron wade?"})


def list_sessions(api: Api, _name: str) -> None:
    assert len(api.call("GET", "sessions")) == SESSIONS


def session_context(api: Api, _name: str) -> None:
    assert len(api.call("GET", "sessions/s0/context")["messages"]) == MESSAGES


def create_sessions(api: Api) -> None:
    create_session(api, "s0")  # also creates the user's directories
    in_parallel(lambda number: create_session(api, f"s{number}"), range(1, SESSIONS))
    for _ in range(MESSAGES):
        add_message(api, "s0")


def import_files(api: Api, name: str, directories: int = IMPORTED_DIRECTORIES, pages: int = IMPORTED_PAGES) -> None:
    """Returns when the summaries and embeddings are done."""
    files = {
        f"d{directory}/p{number}.md": page(directory, number)
        for directory in range(directories)
        for number in range(pages)
    }
    body = {"temp_file_id": api.upload(files), "to": f"{RESOURCES}/{name}", "wait": True}
    result = api.call("POST", "resources", body)
    assert result["status"] == "success" and not any(q["error_count"] for q in result["queue_status"].values()), result


@dataclass(frozen=True)
class Row:
    name: str
    kind: str  # "warm": repeats a read-only request; "cold": reads a new tree each time; "write"
    request: Callable[[Api, str], object]  # its second argument is the result of target()
    warm_up: Callable[[Api], None] | None = None  # instead of one request
    weight: int = 1  # its share of the time

    def target(self, number: int) -> str:
        return WARM_TREE if self.kind == "warm" else f"{self.name}{number}"

    def prepare(self, api: Api) -> None:
        """Makes the server import the Python code of this request, and fills the caches for a warm row."""
        if self.warm_up:
            self.warm_up(api)
        else:
            self.request(api, WARM_TREE)


# The rows that add sessions follow the one that lists them.
ROWS = [
    Row("read", "warm", read),
    Row("abstract", "warm", abstract),
    Row("ls", "warm", ls),
    Row("tree", "warm", walk),
    Row("glob", "warm", glob),
    Row("grep", "warm", grep),
    Row("cold_ls", "cold", ls),
    Row("cold_grep", "cold", grep),
    Row("session_list", "warm", list_sessions),
    Row("session_context", "warm", session_context),
    Row("session_add_message", "write", lambda api, _: add_message(api, "s1")),
    Row("session_create", "write", create_session),
    Row("import", "write", import_files, lambda api: import_files(api, "first", 1, 1), weight=4),
]
