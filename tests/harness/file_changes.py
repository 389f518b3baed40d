"""Every kind of mutation of either Python module, and the reads that must show it."""

import contextlib

from harness.s3_servers import KEY, SECRET

TOP = "/local/acme"
# In this order, each one changes the result of observe().
CHANGES = [
    ("write", f"{TOP}/a", b"one"),
    ("write", f"{TOP}/a", b"two"),
    ("create", f"{TOP}/b"),
    ("rm", f"{TOP}/b"),
    ("mkdir", f"{TOP}/d"),
    ("write", f"{TOP}/d/.abstract.md", b"summary"),
    ("mv", f"{TOP}/a", f"{TOP}/b"),
    ("mv", f"{TOP}/d", f"{TOP}/e"),
    ("write", f"{TOP}/d/x", b""),
    ("rm", f"{TOP}/e", True),
    ("rm", f"{TOP}/d", True),
    ("rm", f"{TOP}/b"),
    ("write", f"{TOP}/a", b"one"),
]


def s3_mount(endpoint: str) -> dict:
    return {
        "bucket": "tree",
        "prefix": "p",
        "region": "us-east-1",
        "endpoint": endpoint,
        "access_key_id": KEY,
        "secret_access_key": SECRET,
        "use_path_style": True,
    }


def observe(client) -> dict:
    """Reads, lists and stats all paths that CHANGES use. A call that fails has no key."""
    calls = {
        "read": client.read,
        "ls": lambda path: sorted(entry["name"] for entry in client.ls(path)),
        "stat": lambda path: client.stat(path)["isDir"],
    }
    directories, files = ["", "/d", "/e"], ["/a", "/b", "/d/.abstract.md", "/e/.abstract.md"]
    seen = {}
    for call, names in (("ls", directories), ("read", files), ("stat", directories + files)):
        for name in names:
            with contextlib.suppress(Exception):
                seen[call, name] = calls[call](TOP + name)
    return {call: result for call, result in seen.items() if result != []}  # upstream lists missing directories in S3
