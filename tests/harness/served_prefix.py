"""A server and commands that mount one prefix of a bucket at /t."""

from harness.command import ragfs
from harness.config import HITS, agfs_config, s3_mount, write_config
from harness.redis_server import RedisServer
from harness.s3_servers import KEY, SECRET
from harness.server import Server

RECORD = ".ragfs-s3-epoch"


def prefix_mount(endpoint: str, prefix: str = "p") -> dict:
    return s3_mount(endpoint, "/t", prefix=prefix, access_key_id=KEY, secret_access_key_env="SECRET")


def command(folder, mount: dict, *arguments: str, data: str = "", **variables: str) -> str:
    """Runs `ragfs` with one mount, and returns its standard error."""
    config = write_config(folder / "command.yaml", agfs_config(mounts=[mount]))
    return ragfs("-c", config, *arguments, stdin=data, env={"SECRET": SECRET, **variables}).stderr


def serve(mount: dict, redis: RedisServer | None = None, /, **cache) -> Server:
    cache["prefetch"] = {"enabled": False}
    if redis:
        cache["coordination"] = {"redis": {"endpoints": [redis.url]}}
    return Server(mounts=[HITS | mount], cache=cache, environment={"SECRET": SECRET})


def call(server: Server, route: str, path: str, data: bytes | None = None, status: int = 200) -> bytes:
    reply = server.request("GET" if data is None else "PUT", f"/api/v1/{route}?path=/t{path}", data)
    assert reply[0] == status, reply
    return reply[2]
