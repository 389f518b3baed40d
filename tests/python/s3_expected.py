"""The files that s3_store.py writes, and the tree that it must read back."""

FILES = {
    "/resources/.abstract.md": b"short",
    "/resources/a b/.overview.md": b"line\r\n\xff\x00",
    "/resources/50% + more?/c#d@e.md": b"x" * 100_000,
    "/resources/\u4e2d\u6587/caf\u00e9.md": "\u4e2d".encode(),
    "/resources/empty.md": b"",
    "/top.md": b"top",
}


def tree() -> dict:
    found = {"/local/made": "directory", "/local/moved.md": b"moved".hex()}
    for path, data in FILES.items():
        found["/local" + path] = data.hex()
        parts = path.split("/")[1:-1]
        for depth in range(1, len(parts) + 1):
            found["/local/" + "/".join(parts[:depth])] = "directory"
    return found
