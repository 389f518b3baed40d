"""Reads ov.conf without OpenViking's loader, which an unknown release may have changed.

Thread safety: the function keeps no state.
"""

import json
import os
from pathlib import Path
from typing import Any


def read_ov_conf(path: str | None) -> Any:
    """The file `path`, or else the one that OpenViking will load, or {}. Errors: OSError, ValueError."""
    named = path or os.environ.get("OPENVIKING_CONFIG_FILE")
    for name in [named] if named else ["~/.openviking/ov.conf", "/etc/openviking/ov.conf"]:
        if os.path.exists(file := os.path.expanduser(name)):
            return json.loads(os.path.expandvars(Path(file).read_text("utf-8-sig")))
    return {}
