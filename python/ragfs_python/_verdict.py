"""What happens if RAGFS cannot serve the installed OpenViking: it falls back to upstream's module, or stops.

Thread safety: the functions keep no state.
"""

import importlib
import os
import tempfile
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NamedTuple

from . import _extension, _host, _lender, _plan
from ._lender import Arguments, Mount
from ._ov_conf import read_ov_conf


class Refusal(NamedTuple):
    stops: bool
    message: str  # starts with the remedy, because OpenViking cuts a long log line off


def _harm_of_fallback(config_path: str | None) -> tuple[str, str] | None:
    """What OpenViking's own module would do to this deployment, and how to accept that. None if it would do no harm."""
    if os.environ.get("RAGFS_CONFIG"):
        return "would ignore the settings in RAGFS_CONFIG", "To run without these settings, unset RAGFS_CONFIG."
    try:
        storage = read_ov_conf(config_path).get("storage") or {}
        has_backups = ((storage.get("agfs") or {}).get("backups") or {}).get("items")
        # These two settings turn off OpenViking's workspace lock, which otherwise keeps a second server from starting.
        has_remote_index = (storage.get("vectordb") or {}).get("backend") not in (None, "local", "cuvs")
        skips_lock = str(storage.get("skip_process_lock")).lower() in ("true", "1", "1.0", "yes", "on", "t", "y")
    except (OSError, ValueError, AttributeError) as error:
        return f"may not suit ov.conf, which cannot be read ({error})", "Otherwise, repair ov.conf."
    if has_backups:
        return "would stop the backups in ov.conf", (
            "To run without them, set up another backup and remove storage.agfs.backups from ov.conf."
        )
    if has_remote_index or skips_lock:
        return "would hide its writes from other replicas, which ov.conf allows, and they could lose edits", (
            "To use that module anyway, stop all replicas and run `pip uninstall ragfs-python` on each."
        )
    return None


def refuse(reason: _plan.UnsupportedError, config_path: str | None) -> Refusal:
    remedy = f"Upgrade ragfs-python, or install OpenViking {_plan.TESTED_VERSIONS[-1]}."
    if _extension.error:
        remedy = "Install the missing library, or install ragfs-python again."
    problem = f"ragfs-python {_extension.VERSION} cannot serve OpenViking {_host.version()}, because {reason}."
    try:
        _lender.load()
    except _lender.MissingLenderError:
        return Refusal(True, f"{remedy} {problem} OpenViking has no usable module of its own.")
    if harm := _harm_of_fallback(config_path):
        return Refusal(True, f"{remedy} {problem} OpenViking's own module {harm[0]}. {harm[1]}")
    return Refusal(False, f"{remedy} {problem} OpenViking will use its own module.")


def _future_settings() -> tuple[dict[str, Any], list[Mount]]:
    """The sections and mounts that the server will pass. Its own function for the sections would create a root key."""
    conf = read_ov_conf(None)
    settings = (conf.get("storage") or {}).get("agfs") or {}
    utilities = importlib.import_module("openviking.utils.agfs_utils")
    config_class = importlib.import_module("openviking_cli.utils.config.agfs_config").AGFSConfig
    agfs = config_class(**settings)
    # For locks in SQLite, to_binding_dict() would create a directory.
    without_sqlite = config_class(**{**settings, "pathlock": {}}) if agfs.pathlock.provider == "sqlite" else agfs
    cache = SimpleNamespace(**{"params": {}, **conf["cache"]}) if conf.get("cache") else None
    sections = utilities.RagfsBindingConfig(agfs=without_sqlite, cache=cache).to_binding_dict()
    sections["pathlock"] = agfs.pathlock.model_dump(mode="json", exclude_none=True)
    plugins = utilities._generate_plugin_config(agfs, Path(tempfile.gettempdir()))
    return sections, [Mount(name, plugin["path"], plugin["config"]) for name, plugin in plugins.items()]


def _has_outdated_cache_section(config_path: str | None) -> bool:
    """The command reads both forms of the section `cache`, so its own check of ov.conf would not notice."""
    try:
        keys = set(read_ov_conf(config_path)["cache"])
    except (OSError, ValueError, KeyError, TypeError):
        return False
    return _host.release_of(_host.version()) >= (0, 5, 6) and bool(keys & {"provider", "params"})


def for_doctor(client_class: type) -> dict[str, Any]:
    """Has the line that the server will log, as `borrowed` or as `version_problem`."""
    arguments, note = Arguments(os.environ.get("OPENVIKING_CONFIG_FILE")), ""
    mounts: list[Mount] = []
    if _host.version() not in _plan.TESTED_VERSIONS:
        try:
            sections, mounts = _future_settings()
            arguments = Arguments(arguments.config_path, sections)
        except Exception as error:  # the functions are internals of an unknown release
            note = f" (new settings of the storage are found only at the start: {type(error).__name__})"
    try:
        plan = _plan.make_plan(client_class, arguments, is_for_openviking=True)
        for mount in mounts:
            _plan.check_mount(plan, mount)
    except _plan.UnsupportedError as reason:
        refusal = refuse(reason, arguments.config_path)
        return {"stops": refusal.stops or bool(_extension.error), "version_problem": refusal.message}
    if _has_outdated_cache_section(arguments.config_path):
        remedy = "In ov.conf, move cache.provider and cache.params into cache.instances.default."
        return {"stops": True, "version_problem": f"{remedy} OpenViking {_host.version()} rejects them."}
    return {"version_problem" if plan.unknown else "borrowed": plan.line() + note}
