"""A server and commands that mount one prefix of a bucket at /t."""

import json
import os
import subprocess

from harness.redis_server import RedisServer
from harness.s3_servers import KEY, SECRET
from harness.server import Server
from harness.support import BUILD

RECORD = ".ragfs-s3-epoch"


def s3_mount(endpoint: str, prefix: str = "p") -> dict:
    return {
        "path": "/t",
        "type": "s3fs",
        "s3": {
            "bucket": "tree",
            "endpoint": endpoint,
            "prefix": prefix,
            "access_key_id": KEY,
            "secret_access_key_env": "SECRET",
        },
    }


def command(folder, mount: dict, *arguments: str, data: str = "", **variables: str) -> str:
    """Runs `ragfs` with one mount, and returns its standard error."""
    config = folder / "command.yaml"
    config.write_text("storage: " + json.dumps({"agfs": {"mounts": [mount]}}))
    done = subprocess.run(
        [BUILD / "ragfs", "-c", config, *arguments],
        input=data,
        capture_output=True,
        text=True,
        env={**os.environ, "SECRET": SECRET, **variables},
        timeout=120,
    )
    assert done.returncode == 0, done.stderr
    return done.stderr


def serve(mount: dict, redis: RedisServer | None = None, /, **cache) -> Server:
    cache["prefetch"] = {"enabled": False}
    if redis:
        cache["coordination"] = {"redis": {"endpoints": [redis.url]}}
    return Server(mounts=f"      - {json.dumps(mount)}\n", cache=json.dumps(cache), environment={"SECRET": SECRET})


def call(server: Server, route: str, path: str, data: bytes | None = None, status: int = 200) -> bytes:
    reply = server.request("GET" if data is None else "PUT", f"/api/v1/{route}?path=/t{path}", data)
    assert reply[0] == status, reply
    return reply[2]
