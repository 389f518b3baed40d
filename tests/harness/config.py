"""Configurations as data. A configuration is a dict with the sections of ragfs.yaml, and may contain Paths."""

import json
from pathlib import Path

# With this setting, a repeated read of S3 or a database is a hit. It is a key of a mount and of the section `python`.
HITS = {"content_revalidate_ms": 60_000}
HITS_OPTION = ("--content-revalidate-ms", "60000")


def agfs_config(**agfs) -> dict:
    """A configuration with the given keys of storage.agfs. Add other sections with `|`."""
    return {"storage": {"agfs": agfs}}


def config_text(config: dict) -> str:
    """Returns YAML with one line for each section."""
    return "".join(f"{name}: {json.dumps(value, default=str, ensure_ascii=False)}\n" for name, value in config.items())


def write_config(file: Path, config: dict) -> Path:
    file.write_text(config_text(config), errors="surrogateescape")
    return file


def local_mount(directory: Path | str, path: str, **settings) -> dict:
    return {"path": path, "type": "localfs", "local_dir": str(directory), **settings}


def s3_mount(store, path: str = "/s3", **s3) -> dict:
    """A mount of the bucket "tree". `store` is a URL or an S3Proxy."""
    return {"path": path, "type": "s3fs", "s3": {"bucket": "tree", "endpoint": getattr(store, "url", store), **s3}}
