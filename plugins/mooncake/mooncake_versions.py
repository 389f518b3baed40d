"""Loads Mooncake's client, and recognizes a master of a version that the client cannot use.

All releases announce the same protocol version, so such a master accepts the client and then fails most of its calls.

Thread safety: load_client() changes the whole process. The other functions may be called from any thread.
"""

import http.client
import importlib
import importlib.metadata
import json
import os
import re
import sys
import urllib.parse
from types import ModuleType
from typing import Protocol

MASTERS_OF_CLIENT = {"0.3.15": "0.3.15", "0.3.13": "0.3.13 or 0.3.14"}  # the tested clients, newest first
RPC_FAILED, RPC_INCOMPATIBLE = -900, -903  # the client 0.3.13 reports both conditions as RPC_FAILED
ADMIN_PORT = 9003  # the default of the master's --metrics_port
ADMIN_TIMEOUT_S = 0.5
ABSENT_KEY = "ragfs:version"
DEBIAN_PACKAGES = {
    "libcurl": "libcurl4",
    "libibverbs": "libibverbs1",
    "libmlx5": "ibverbs-providers",
    "libnuma": "libnuma1",
}


class Client(Protocol):
    def get_size(self, key: str, /) -> int: ...
    def is_exist(self, key: str, /) -> int: ...


def load_client() -> ModuleType:
    """Returns the module mooncake.store. Raises ImportError with a message that says what to install."""
    # The client's default timeouts are too long for a cache.
    for name, value in {
        "MC_RPC_TIMEOUT_MS": "500",
        "MC_RPC_CONNECT_TIMEOUT_MS": "500",
        "MC_STORE_CLIENT_SETUP_RETRIES": "1",
        "MC_TCP_PROGRESS_TIMEOUT_SEC": "1",
        "MC_TCP_STATUS_TIMEOUT_SEC": "1",
    }.items():
        os.environ.setdefault(name, value)
    if "MC_LOG_LEVEL" not in os.environ:
        os.dup2(os.open(os.devnull, os.O_WRONLY), 2)  # it logs errors that callers receive anyway
    try:
        return importlib.import_module("mooncake.store")
    except ImportError as error:
        if missing := re.search(r"(lib[\w+-]+)\.so\S*: cannot open shared object file", str(error)):
            package = DEBIAN_PACKAGES.get(missing[1])
            advice = f"on Debian or Ubuntu, run `apt install {package}`" if package else "install it"
            raise ImportError(
                f"Mooncake's client {client_version()} needs a system library ({error}); {advice}"
            ) from error
        raise ImportError(
            f"{sys.executable} has no Mooncake client ({error}); pip install mooncake-transfer-engine-non-cuda there, "
            f"or name an interpreter that has it in mooncake.python; {working_pairs()}"
        ) from error


def client_version() -> str:
    for name in ("mooncake-transfer-engine-non-cuda", "mooncake-transfer-engine"):
        try:
            return importlib.metadata.version(name)
        except importlib.metadata.PackageNotFoundError:
            pass
    return "unknown"


def version_warnings(client: str) -> list[str]:
    if client.partition(".post")[0] in MASTERS_OF_CLIENT:
        return []
    return [f"Mooncake's client is {client}; only {' and '.join(MASTERS_OF_CLIENT)} have been tested"]


def working_pairs() -> str:
    return ", and ".join(
        f"the client {client} needs the master {masters}" for client, masters in MASTERS_OF_CLIENT.items()
    )


def version_mismatch(client: Client, master: str) -> str:
    """Returns a message that names both versions, or "" if the master is down or understands the client."""

    def fails_lookup() -> bool:
        return client.get_size(ABSENT_KEY) in (RPC_FAILED, RPC_INCOMPATIBLE)

    # The releases differ in the reply to a lookup, but not in the reply to is_exist(). The second lookup rules out a
    # master that has started between the first two calls.
    if not (fails_lookup() and client.is_exist(ABSENT_KEY) >= 0 and fails_lookup()):
        return ""
    version = master_version(master) or "of another version (see `mooncake_master --version`)"
    return f"Mooncake's client is {client_version()}, but the master at {master} is {version}; {working_pairs()}"


def master_version(master: str) -> str:
    """Asks the master's HTTP server. Returns "" if that has another port, or if only etcd knows the master's host."""
    if "://" in master:
        return ""
    host = urllib.parse.urlsplit(f"//{master}").hostname or ""
    connection = http.client.HTTPConnection(host, ADMIN_PORT, timeout=ADMIN_TIMEOUT_S)
    try:
        connection.request("GET", "/version")
        reply = connection.getresponse()
        if reply.status == http.client.NOT_FOUND:  # 0.3.14 has added the route
            return "0.3.13 or older"
        return str(json.loads(reply.read(4096))["display_version"]).partition(" ")[0]
    except (OSError, http.client.HTTPException, ValueError, LookupError, TypeError):
        return ""
    finally:
        connection.close()
