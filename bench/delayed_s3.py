"""A MinIO bucket behind proxies that add TLS, and that delay and record each request."""

import asyncio
import bisect
import contextlib
import os
import shutil
import threading
from pathlib import Path

from harness.command import PROGRAM
from harness.delaying_proxy import IDLE_S, DelayingProxy, Request
from harness.s3_servers import KEY, SECRET, minio_process
from harness.support import reserved_port, run
from store_tls import server_context, trust_in_this_process, trust_variables

LATENCY_MS = 15
# Part of the JSON of each benchmark on S3. The results of releases that were measured over plain HTTP lack it.
CONNECTIONS = {"s3_tls": True, "s3_idle_s": IDLE_S}
BUCKET = "tree"
MARKER_SUFFIX = "__XLDIR__"  # MinIO stores the key "a/" in the directory "a__XLDIR__"
CREDENTIALS = {
    "AWS_ACCESS_KEY_ID": KEY,
    "AWS_SECRET_ACCESS_KEY": SECRET,
    "AWS_REGION": "us-east-1",
    "AWS_EC2_METADATA_DISABLED": "true",
}


def into_rounds(requests: list[Request]) -> list[list[Request]]:
    """Puts each request in the round after the last one of which a reply had arrived when it was sent."""
    rounds, first_replies_s = [], []
    for request in sorted(requests, key=lambda request: request.time_s):
        number = bisect.bisect_right(first_replies_s, request.time_s)
        if number == len(rounds):
            rounds.append([])
            first_replies_s.append(request.reply_s)
        rounds[number].append(request)
        first_replies_s[number] = min(first_replies_s[number], request.reply_s)
    return rounds


def tls_proxy(port: int, latency_ms: int = LATENCY_MS) -> DelayingProxy:
    """A proxy for the S3 server on `port`. This process trusts it, and so do children that inherit its environment."""
    trust_in_this_process()
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    return DelayingProxy(port, loop, latency_ms, server_context())


def clean_environment(home: Path | str, **more: str) -> list[str]:
    """A launcher that hides the user's settings from a program, and gives it the bucket's credentials."""
    variables = {"PATH": os.environ["PATH"], **CREDENTIALS, **trust_variables(), **more, "HOME": home}
    return ["env", "-i", *(f"{name}={value}" for name, value in variables.items())]


def rclone_command(proxy: DelayingProxy, directory: str, address: str) -> list[str]:
    return [
        "rclone",
        "serve",
        "http",
        f":s3:{BUCKET}/{directory}",
        "--vfs-cache-mode",
        "full",
        "--quiet",
        "--addr",
        address,
        "--s3-provider",
        "Minio",
        "--s3-env-auth",
        "--s3-endpoint",
        proxy.endpoint,
        "--use-server-modtime",
    ]  # as in RAGFS; otherwise a listing makes a HEAD request for each file


class DelayedBucket:
    """Runs MinIO in the new directory `home` during a `with` block."""

    def __init__(self, home: Path):
        self._home = home
        self._objects = home / "data" / BUCKET

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            self._port = stack.enter_context(reserved_port())
            self.endpoint = f"http://127.0.0.1:{self._port}"  # without TLS and the delay
            minio = minio_process(self._home, self._port)
            minio.command.append("--quiet")
            stack.enter_context(minio)
            self._resources = stack.pop_all()
        return self

    def __exit__(self, *_error):
        self._resources.close()

    def proxy(self, latency_ms: int = LATENCY_MS) -> DelayingProxy:
        return tls_proxy(self._port, latency_ms)

    def set_object(self, key: str, data: bytes | None) -> None:
        """Stores or deletes an object without RAGFS and without the delay."""
        run(
            [
                "curl",
                "--silent",
                "--fail",
                "--aws-sigv4",
                "aws:amz:us-east-1:s3",
                "--user",
                f"{KEY}:{SECRET}",
                "--header",
                "x-amz-content-sha256: UNSIGNED-PAYLOAD",
                f"{self.endpoint}/{BUCKET}/{key}",
                *(["--request", "DELETE"] if data is None else ["--request", "PUT", "--data-binary", data.decode()]),
            ]
        )

    def upload(self, folder: Path, directory: str) -> None:
        """Stores a local folder as `directory`, without the delay. Each directory gets a marker, as in OpenViking."""
        markers = [f"/{directory}/{path.relative_to(folder)}" for path in sorted(folder.rglob("*")) if path.is_dir()]
        for command in (["mkdir", f"/{directory}", *markers], ["import", folder, f"/{directory}"]):
            run(
                [PROGRAM, "--root", f"s3://{BUCKET}", *command],
                env={**CREDENTIALS, "AWS_ENDPOINT_URL": self.endpoint},
            )
        self.set_object(".ragfs-s3-epoch", None)  # the servers would warn that their prefixes are inside another tree

    def copy(self, directory: str, target: str) -> None:
        """Copies the objects in a directory by linking MinIO's files. Uploading each copy would take minutes."""
        shutil.copytree(self._objects / directory, self._objects / target, copy_function=os.link)

    def clone(self, directory: str, target: str) -> None:
        """Like copy() for an uploaded directory, and gives the target and its ancestors markers."""
        self.copy(directory, target)
        for path in (Path(target), *Path(target).parents[:-1]):
            shutil.copytree(
                self._objects / f"{directory}{MARKER_SUFFIX}",
                self._objects / f"{path}{MARKER_SUFFIX}",
                dirs_exist_ok=True,
            )
