"""Creates clients with snapshots, for the git_* tests. The module in PYTHONPATH is ours or upstream's."""

import asyncio

from harness import stand_in

stand_in.install()
stand_in.lend()
from ragfs_python import RAGFSBindingClient  # noqa: E402

MAIN = {"account": "acme", "branch": "main"}
AUTHOR = {**MAIN, "author_name": "N", "author_email": "n@e"}


def open_client(git: dict, files: str | dict, **sections):
    """`git` selects the storage of the snapshots. `files` is a directory, or the parameters of an s3fs mount."""
    git = {"enabled": True, "snapshot": {"log": {"provider": "none"}}, **git}
    client = RAGFSBindingClient(config={"service_name": "s", "git": git, **sections})
    if isinstance(files, dict):
        client.mount("s3fs", "/local", files)
    else:
        client.mount("localfs", "/local", {"local_dir": files})
    return client


def call(client, name: str, *arguments, **keywords):
    """Calls a file method, which later versions of upstream's module have only as NAME_async."""

    async def run():
        return await getattr(client, f"{name}_async")(*arguments, **keywords)

    return getattr(client, name)(*arguments, **keywords) if hasattr(client, name) else asyncio.run(run())


def put(client, path: str, data: bytes = b"x") -> None:
    call(client, "write", f"/local/acme/{path}", data, ctx={"account_id": "acme"})


def failure(call, **arguments) -> Exception:
    try:
        result = call(**arguments)
    except Exception as error:  # the caller checks the class
        return error
    raise AssertionError(f"{arguments} returned {result}")
