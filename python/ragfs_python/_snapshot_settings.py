"""The section `git` of the configuration, which says where snapshots are stored.

The constructor checks the keys that RAGFS needs itself. The lender checks the others at the first call.
Thread safety: values, and functions without state.
"""

import json
import os
from dataclasses import dataclass
from pathlib import Path
from typing import Any

_S3_DEFAULTS = {
    "endpoint": "",
    "prefix": ".ovgit",
    "access_key": "",
    "secret_key": "",
    "use_path_style": True,
    "cas_mode": "native",
}


@dataclass(frozen=True)
class SnapshotSettings:
    section: dict[str, Any] | None = None  # for the lender
    backend: str = "local"
    base_dir: Path | None = None  # set if snapshots are enabled in a directory
    s3: dict[str, Any] | None = None  # set, with all its defaults, if snapshots are enabled in a bucket
    has_log_server: bool = False  # The lender's index of the history is in a database server.

    @property
    def enabled(self) -> bool:
        return bool(self.base_dir or self.s3)

    @property
    def lacks_keys(self) -> bool:
        return bool(self.s3 and not (self.s3["access_key"] and self.s3["secret_key"]))


def parse_settings(text: str) -> SnapshotSettings:
    """`text` is the section as JSON, or empty. Raises the same classes as upstream's constructor."""
    if not text:
        return SnapshotSettings()
    section = json.loads(text, object_hook=lambda table: {key: item for key, item in table.items() if item is not None})
    if not isinstance(section, dict):
        raise ValueError("git config must be an object")
    backend = _field(section, "backend", "local")
    if not _field(section, "enabled", False):
        return SnapshotSettings({}, backend)
    if backend not in ("local", "s3"):
        raise ValueError(f"unsupported git backend: {backend}")
    if backend not in section:
        raise ValueError(f"[git.{backend}] missing")
    storage = _field(section, backend, {})
    # The lender's SQL index of the history needs a path. OpenViking always passes one, but other programs need not.
    section["snapshot"] = {"log": {"provider": "none"}, **_field(section, "snapshot", {})}
    has_log_server = _field(section["snapshot"], "log", {}).get("provider", "sqlite") not in ("none", "sqlite")
    if backend == "local":
        base_dir = Path(_required_text(storage, "base_dir")).absolute()
        return SnapshotSettings(
            {**section, "local": {"base_dir": str(base_dir)}}, backend, base_dir, None, has_log_server
        )
    s3 = {key: _required_text(storage, key) for key in ("bucket", "region")}
    s3 |= {key: _field(storage, key, default) for key, default in _S3_DEFAULTS.items()}
    s3["prefix"] = s3["prefix"].rstrip("/")
    if s3["cas_mode"] != "native":
        raise ValueError(f"unsupported cas_mode: {s3['cas_mode']}")
    # The lender reads no variables. It would send unsigned requests, and to AWS instead of the intended store.
    s3["endpoint"] = s3["endpoint"] or endpoint_variable()
    if not (s3["access_key"] and s3["secret_key"]) and not os.environ.get("AWS_SESSION_TOKEN"):
        s3["access_key"] = os.environ.get("AWS_ACCESS_KEY_ID", "")
        s3["secret_key"] = os.environ.get("AWS_SECRET_ACCESS_KEY", "")
    return SnapshotSettings({**section, "s3": {**storage, **s3}}, backend, None, s3, has_log_server)


def endpoint_variable() -> str:
    return os.environ.get("AWS_ENDPOINT_URL_S3") or os.environ.get("AWS_ENDPOINT_URL", "")


def _field(table: dict[str, Any], key: str, default: Any) -> Any:
    value = table.get(key, default)
    if type(value) is not type(default):
        raise RuntimeError(
            f"Invalid git config: invalid type of `{key}`: {type(value).__name__}, expected {type(default).__name__}"
        )
    return value


def _required_text(table: dict[str, Any], key: str) -> Any:
    if key not in table:
        raise RuntimeError(f"Invalid git config: missing field `{key}`")
    return _field(table, key, "")
