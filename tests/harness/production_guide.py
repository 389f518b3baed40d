"""The configuration files of docs/guides/production.md, with this machine's addresses in place of the examples."""

import json
import re
from pathlib import Path

from harness.s3_servers import KEY, SECRET
from harness.support import ROOT

GUIDE = ROOT / "docs/guides/production.md"
DISK, S3, REPLICAS = "A server on a disk", "A server on S3", "Replicas with a shared cache"
VARIABLES = {"S3_ACCESS_KEY": KEY, "S3_SECRET_KEY": SECRET, "ROOT_API_KEY": "root-key", "REDIS_PASSWORD": "password"}
WITH_MODULE_FILE = VARIABLES | {"RAGFS_CONFIG": "ragfs.yaml"}
GATEWAY_HEADERS = {"X-API-Key": "root-key", "X-OpenViking-Account": "default", "X-OpenViking-User": "default"}


def block(heading: str, language: str, number: int = 0, page: Path = GUIDE) -> str:
    section = page.read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall(rf"```{language}\n(.*?)```", section, re.S)[number]


def remove_database(settings: dict) -> None:
    """Changes the ov.conf of replicas as the guide says for OpenViking 0.5.2."""
    storage = settings["storage"]
    del settings["cache"], storage["meta_store"], storage["agfs"]["queuefs"], storage["agfs"]["coordination"]


def set_up_files(
    heading: str, home: Path, endpoint: str, redis_url: str, has_memory_locks: bool, has_database: bool = False
) -> tuple[dict, str]:
    """Returns the sections of ov.conf, without a vector store, and the text of ragfs.yaml.

    Creates their directories in `home`. On S3, they use the prefixes `prod` and `backup` of the bucket `tree`.
    """
    replacements = {
        "https://s3.eu-west-1.amazonaws.com": endpoint,
        "my-agents": "tree",
        '"my-backups", "prefix": "prod"': '"tree", "prefix": "backup"',
        "redis://cache.internal:6379": redis_url,
        "32GiB": "256MiB",
        ":9464": ":0",
    }
    for path in ("/srv/openviking", "/mnt/backup", "/var/cache/ragfs"):
        (home / path[1:]).mkdir(0o700, parents=True)
        replacements[path] = str(home / path[1:])
    pattern = re.compile("|".join(map(re.escape, replacements)))
    ov_conf, ragfs_yaml = (
        pattern.sub(lambda found: replacements[found[0]], block(heading, kind)) for kind in ("json", "yaml")
    )
    settings = json.loads(ov_conf)
    del settings["server"]["host"], settings["server"]["port"]
    settings["storage"].pop("vectordb", None)  # one process needs no remote store
    if heading != DISK:
        settings["server"]["executor_threads"] = 64  # the guide's advice for old releases, and the later default
    if heading == REPLICAS and not has_database:
        remove_database(settings)
    if has_memory_locks:
        settings["storage"]["agfs"] |= json.loads(block(S3, "json", 1))["storage"]["agfs"]
    return settings, ragfs_yaml


def headers_of(settings: dict) -> dict[str, str]:
    return GATEWAY_HEADERS if "root_api_key" in settings["server"] else {}
