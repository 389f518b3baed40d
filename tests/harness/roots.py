"""Directory trees as data, and the URLs that --root accepts."""

from pathlib import Path


def make_tree(root: Path, entries: dict) -> Path:
    """A value is the content of a file, or None for a directory."""
    root.mkdir(exist_ok=True)
    for name, content in entries.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        if content is None:
            (root / name).mkdir(exist_ok=True)
        else:
            (root / name).write_bytes(content)
    return root


def read_tree(root: Path) -> dict:
    return {str(path.relative_to(root)): None if path.is_dir() else path.read_bytes() for path in root.rglob("*")}


def database_url(scheme: str, server: dict, password: str = "") -> str:
    """`server` is a fixture of database_servers.py."""
    user = server["user"] + (f":{password}" if password else "")
    return f"{scheme}://{user}@127.0.0.1:{server['port']}/{server['database']}"
