"""The argument `ctx`, which OpenViking passes by keyword in every file operation. Benchmarks must do the same."""


def ctx_of(path: str, **more: str) -> dict[str, str]:
    """Like OpenViking's fs_ctx_from_agfs_path(). `more` has further keys, such as `lease_ref`."""
    mount, *below = path.strip("/").split("/")
    return {"account_id": below[0] if mount == "local" and below else "_system", **more}


class WithContext:
    """Adds `ctx` to each file operation of `client`. To time a cache hit, call ctx_of() beforehand instead."""

    def __init__(self, client):
        self._client = client

    def __getattr__(self, name: str):
        method = getattr(self._client, name)
        return lambda path, *arguments: method(path, *arguments, ctx=ctx_of(path))
