"""Runs the CLI on trees that --root names, and compares directories."""

import contextlib
import json
import subprocess
import urllib.request
from pathlib import Path

from harness.support import BUILD

USAGE, PERMISSION, CONFLICT = 2, 4, 8  # exit codes


def ragfs(*arguments, code: int | None = 0, prefix=(), **options) -> subprocess.CompletedProcess:
    """`code` is the expected exit code, or None for any."""
    result = subprocess.run(
        [*prefix, BUILD / "ragfs", *arguments],
        capture_output=True,
        text=True,
        errors="backslashreplace",
        timeout=300,
        check=False,
        **options,
    )
    assert code in (None, result.returncode), (arguments, result.returncode, result.stdout, result.stderr)
    return result


def ragfs_json(*arguments, **options):
    return json.loads(ragfs("--json", *arguments, **options).stdout)


@contextlib.contextmanager
def serving(*options, stderr=None):
    """Yields the process of `ragfs serve`, and a function that sends a request to it and returns the body."""
    command = [BUILD / "ragfs", *options, "--json", "serve", "--address", "127.0.0.1:0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=stderr) as process:
        try:
            url = json.loads(process.stdout.readline())["url"]

            def request(target: str, body: dict | None = None) -> str:
                data = None if body is None else json.dumps(body).encode()
                message = urllib.request.Request(url + target, data, {"Content-Type": "application/json"})
                with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(message, timeout=120) as reply:
                    return reply.read().decode()

            yield process, request
        finally:
            process.terminate()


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
