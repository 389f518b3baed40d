"""Gives files the names that OpenViking searches for in errors, and checks that its verdicts do not depend on them.

Runs in OpenViking's environment. Argument: an empty directory.
"""

import ast
import inspect
import sys
from pathlib import Path

import ragfs_python
from openviking.server import error_mapping
from openviking.utils import model_retry

root = Path(sys.argv[1])
git = {"enabled": True, "backend": "local", "local": {"base_dir": str(root / "git")}}
encryption = {"root_key": bytes(32), "provider_type": 1}
client = ragfs_python.RAGFSBindingClient(config={"service_name": "s", "encryption": encryption, "git": git})
(root / "data").mkdir()
client.mount("localfs", "/local", {"local_dir": str(root / "data"), "durability": "none"})
classify = getattr(model_retry, "classify_api_error", None) or model_retry.model_error_kind  # its name in 0.6.0


def phrases() -> set[str]:
    """Every short string and status in the classifiers' source, so that a phrase of a new release is tested too."""
    found = {"exist", "already", "not_found", "status403", "HTTP 418", "rate limit", "Does Not Exist"}
    for module in (error_mapping, model_retry):
        for node in ast.walk(ast.parse(inspect.getsource(module))):
            if isinstance(node, ast.Constant) and 1 < len(text := str(node.value)) < 40 and text.isprintable():
                found.add(text.replace("/", ""))
    return found


def verdicts(call, *arguments, **named) -> tuple:
    try:
        call(*arguments, **named)
    except Exception as error:
        text, mapped = str(error).lower(), error_mapping.map_exception(error)
        return (
            error_mapping.is_not_found_error(error),
            error_mapping.is_invalid_uri_error(error),
            mapped and mapped.code,
            classify(error),
            call == client.mkdir and ("exist" in text or "already" in text),  # as in VikingFS.mkdir()
        )
    sys.exit(f"{call.__name__}{arguments} has succeeded")


def all_verdicts(account: str, name: str) -> dict:
    # "model" makes OpenViking also apply its rules for the errors of a model's API.
    name = f"model {name} x"
    top = f"/local/{account}"
    client.write(f"{top}/damaged/{name}", b"content")
    (root / f"data/{account}/damaged/{name}").write_bytes(b"OVE1 is cut")
    client.write(f"{top}/{name}/f", b"content")
    return {
        "missing": verdicts(client.read, f"{top}/missing/{name}"),
        "damaged": verdicts(client.read, f"{top}/damaged/{name}", ctx={"bypass_cache": "true"}),
        "directory": verdicts(client.read, f"{top}/{name}"),
        "not empty": verdicts(client.rm, f"{top}/{name}"),
        "existing": verdicts(client.mkdir, f"{top}/{name}"),
        "no parent": verdicts(client.mkdir, f"{top}/missing/{name}"),
        "invalid": verdicts(client.mkdir, f"{top}/../{name}"),
        "snapshot": verdicts(
            client.git_commit, account=account, branch="main", message="m", author_name="a", author_email="a@b"
        ),
    }


expected = all_verdicts("plain", "plain")
assert [case for case, verdict in expected.items() if verdict[0]] == ["missing", "no parent"], expected
assert [case for case, verdict in expected.items() if verdict[4]] == ["existing"], expected
assert expected["missing"][2] == "NOT_FOUND" and expected["directory"][2] == "INVALID_ARGUMENT", expected
wrong = [
    (phrase, case, verdict)
    for number, phrase in enumerate(sorted(phrases()))
    for case, verdict in all_verdicts(f"a{number}x", phrase).items()
    if verdict != expected[case]
]
assert not wrong, wrong
print("done")
