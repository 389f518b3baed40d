"""Decides whether ragfs_python can serve the OpenViking that uses it (docs/guides/openviking.md).

This file is compiled into the module, which runs it as `_ragfs_version_check`. `ragfs doctor` reads `verdict`.
Thread safety: concurrent first calls may each log the verdict.
"""

import ast
import json
import logging
import os
import re
import subprocess
import sys
from pathlib import Path

# Add a version only after tests/python/versions_test.py has passed with it. pyproject.toml has them too.
SUPPORTED_VERSIONS = ("0.5.1", "0.5.1.1", "0.5.2")
TIMEOUT_S = 30

# Prints the signatures in a module. It runs in a child process, because upstream's module has the same name as ours,
# can be initialized only once, and cannot be unloaded.
DESCRIBE = """
import importlib.util, inspect, json, sys
file, sys.path[:] = sys.argv[1], sys.argv[2:]
sys.modules["ragfs_python"] = None
spec = importlib.util.spec_from_file_location("ragfs_python", file)
module = importlib.util.module_from_spec(spec)
spec.loader.exec_module(module)
def members(owner, prefix=""):
    for name, value in vars(owner).items():
        if not name.startswith("_") and not inspect.ismodule(value):
            try:
                yield prefix + name, str(inspect.signature(value))
            except (TypeError, ValueError):
                yield prefix + name, None
            if owner is module and inspect.isclass(value):
                yield from members(value, name + ".")
print("\\ninterface", json.dumps(dict(members(module))))
"""

# None until OpenViking uses the module. Then an action ("continue", "fall back" or "stop") and the logged message.
verdict: tuple[str, str] | None = None


def parameters(signature: str) -> tuple[list[str], dict[str, str | None]]:
    """Parses "(a, b=1)" into the names of the positional parameters, and the default of each parameter or None."""
    arguments = ast.parse(f"def f{signature}: pass").body[0].args
    positional = [argument.arg.lstrip("_") for argument in arguments.posonlyargs + arguments.args]
    values = [None] * (len(positional) - len(arguments.defaults)) + arguments.defaults + arguments.kw_defaults
    names = positional + [argument.arg for argument in arguments.kwonlyargs]
    defaults = {name: value and ast.unparse(value) for name, value in zip(names, values) if name != "self"}
    if arguments.vararg:
        defaults["*"] = "()"
    if arguments.kwarg:
        defaults.update({"**": "{}", "ctx": "None"})  # the git methods, which all accept ctx
    return [name for name in positional if name != "self"], defaults


def accepts_calls(member, signature: str) -> bool:
    """Whether our function or class takes every call that `signature` allows, with the same defaults."""
    function = member.__init__ if isinstance(member, type) else member
    # pybind11 puts the signature into the docstring, with annotations that need not be valid Python.
    text = re.search(r"\(.*\)", function.__doc__)[0]
    our_order, ours = parameters(re.sub(r": [^,=)]+", "", text))
    their_order, theirs = parameters(signature)
    # PyO3 shows a default that is not a plain literal as an ellipsis.
    return (
        our_order[: len(their_order)] == their_order
        and all(name in theirs for name, default in ours.items() if default is None)
        and all(
            name in ours and (default in (None, ours[name]) or (default == "Ellipsis" and ours[name]))
            for name, default in theirs.items()
        )
    )


def interface_of(bundled: str, prelude: str = "") -> dict[str, str | None]:
    """The signature of each member of the module in the file `bundled`. The code `prelude` runs first."""
    child = subprocess.run(
        [sys.executable, "-I", "-c", prelude + DESCRIBE, bundled, *sys.path],
        check=False,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        errors="replace",
        timeout=TIMEOUT_S,
    )
    answer = re.search(r"^interface (\{.*\})$", child.stdout, re.MULTILINE)
    if not answer:
        raise ImportError(child.stderr.strip().rpartition("\n")[2])
    return json.loads(answer[1])


def uncovered(module, bundled: str) -> list[str]:
    """The members of the module in the file `bundled` that `module` lacks, or has with other parameters."""
    missing = []
    for name, signature in sorted(interface_of(bundled).items()):
        member = module
        for part in name.split("."):
            member = getattr(member, part, None)
        if member is None:
            missing.append(name)
        elif signature and not accepts_calls(member, signature):
            missing.append(name + signature)
    return missing


def bundled_module() -> str | None:
    if find := getattr(sys.modules.get("openviking.pyagfs"), "_find_ragfs_so", None):
        return find()
    return next(map(str, Path(sys.modules["openviking"].__file__).parent.glob("lib/ragfs_python*.so")), None)


def release_of(version: str) -> tuple[int, ...]:
    return tuple(int(number) for number in re.match(r"[\d.]*", version)[0].split(".") if number)


def obstacle(module, version: str, bundled: str | None) -> str | None:
    """Why the module cannot serve an untested version, or None."""
    # A build without a release tag has the version 0.0.0 or 0.1.devN, whatever its age.
    if (0, 1) < release_of(version) < release_of(SUPPORTED_VERSIONS[0]):
        return "that version is too old"
    try:
        missing = bundled and uncovered(module, bundled)
    except subprocess.TimeoutExpired:
        return f"its bundled module did not load within {TIMEOUT_S} s"
    except Exception as error:  # OpenViking would hide it
        return f"its bundled module cannot be inspected ({error})"
    return f"the module lacks {', '.join(missing)}" if missing else None


def read_ov_conf() -> dict:
    """The ov.conf that OpenViking will load, or {} if there is none. An unknown release may have another loader."""
    named = os.environ.get("OPENVIKING_CONFIG_FILE")
    for name in [named] if named else ["~/.openviking/ov.conf", "/etc/openviking/ov.conf"]:
        if os.path.exists(file := os.path.expanduser(name)):
            return json.loads(os.path.expandvars(Path(file).read_text("utf-8-sig")))
    return {}


def harm_of_fallback() -> tuple[str, str] | None:
    """What OpenViking's own module would do to this deployment, and how to accept that. None if it would do no harm."""
    if os.environ.get("RAGFS_CONFIG"):
        return "would ignore the settings in RAGFS_CONFIG", "To run without these settings, unset RAGFS_CONFIG."
    try:
        storage = read_ov_conf().get("storage") or {}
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


def decide(module, importing: bool) -> tuple[str, str]:
    version = str(getattr(sys.modules["openviking"], "__version__", "unknown"))
    if version in SUPPORTED_VERSIONS:
        return "continue", ""
    ours, bundled = f"ragfs-python {module.__ragfs_version__}", bundled_module()
    advice = f"Install a matching ragfs-python, or a supported OpenViking ({', '.join(SUPPORTED_VERSIONS)})."
    reason = obstacle(module, version, bundled)
    if not reason:
        basis = "it covers the interface of the bundled module" if bundled else "there is no bundled module"
        return "continue", f"{ours} is not tested with OpenViking {version}; continuing, because {basis}. {advice}"
    problem = f"{ours} does not support OpenViking {version}: {reason}."
    if not bundled:
        return "stop", f"{problem} OpenViking has no module of its own. {advice}"
    if harm := harm_of_fallback():
        return "stop", f"{problem} OpenViking's own module {harm[0]}. {advice} {harm[1]}"
    if not importing:
        return "stop", f"{problem} OpenViking cannot load its own module, as ragfs_python was imported first. {advice}"
    return "fall back", f"{problem} OpenViking will load its own module. {advice}"


def check(module, importing: bool) -> None:
    """Called when OpenViking imports the module, and when it constructs a client.

    An ImportError makes OpenViking load its own module. Because it hides errors of the import, only the constructor
    can stop it.
    """
    global verdict
    if verdict is None:
        verdict = decide(module, importing)
        if verdict[1]:
            level = logging.ERROR if verdict[0] == "stop" else logging.WARNING
            logging.getLogger("openviking.ragfs_python").log(level, "%s", verdict[1])
    action, message = verdict
    if action == "fall back":
        raise ImportError(message)
    if action == "stop" and not importing:
        raise RuntimeError(message)
