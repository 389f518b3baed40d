"""Fuzzes the server with schemathesis. No response may be a 5xx or deviate from the OpenAPI document."""

import json
import os
import subprocess

import pytest

from harness.server import Server
from harness.support import FULL, installed_tool, stress_seed

pytestmark = pytest.mark.integration

EXAMPLES = 200 if FULL else 5
TIMEOUT_S = 3600 if FULL else 1200
TOKEN = "admin-token-0123456789"
# These may return "not supported": syncHandle on memfs, and the others always.
UNSUPPORTED = ("syncHandle", "symlink", "readlink", "loadPlugin", "unloadPlugin")
# Omitted checks:
# - positive_data_acceptance: a path that matches the schema may be missing or of the wrong type, so 400 and 404 are
#   correct.
# - ensure_resource_availability: the next call may rename or remove a file that was just created.
CHECKS = (
    "not_a_server_error,status_code_conformance,content_type_conformance,response_headers_conformance,"
    "response_schema_conformance,negative_data_rejection,missing_required_header,unsupported_method,"
    "allow_header_conformance,use_after_free,ignored_auth"
)


def fetch_document(server, headers=None):
    status, document = server.json("GET", "/openapi.json", headers=headers)
    return document if status == 200 else {}


def run_schemathesis(server, document, phases="coverage,fuzzing", headers=(), examples=EXAMPLES, mode="all"):
    """Runs schemathesis against `document`, asserts that it passes, and returns its output."""
    file = server.home / "openapi.json"
    file.write_text(json.dumps(document))
    operations = "".join(
        f'[[operations]]\ninclude-operation-id = "{name}"\n'
        '[operations.checks]\nnot_a_server_error.expected-statuses = ["2xx", "4xx", 501]\n'
        for name in UNSUPPORTED
    )
    config = server.home / "schemathesis.toml"
    config.write_text(operations)
    program = installed_tool("venv/bin/schemathesis")
    command = [
        program,
        "--config-file",
        config,
        "run",
        file,
        "--url",
        server.url,
        "--checks",
        CHECKS,
        "--mode",
        mode,
        "--phases",
        phases,
        "--max-examples",
        str(examples),
        "--seed",
        str(stress_seed(20260101)),
        "--warnings",
        "off",
        "--continue-on-failure",
        "--request-timeout",
        "20",
        "--suppress-health-check",
        "all",
    ]
    for name, value in headers:
        command += ["--header", f"{name}:{value}"]
    result = subprocess.run(
        command,
        cwd=server.home,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=TIMEOUT_S,
        check=False,
        env={**os.environ, "COLUMNS": "150"},
    )
    assert result.returncode == 0, f"schemathesis:\n{result.stdout[-6000:]}\n{result.stderr[-2000:]}"
    assert server.alive(), f"the server crashed: {server.stderr()[-2000:]}"
    return result.stdout


def with_existing_paths(document):
    """Restricts the document to paths and handles that exist, so that requests get past the first lookup."""
    document = json.loads(json.dumps(document))
    paths = {"enum": ["/memfs", "/memfs/a", "/memfs/d", "/memfs/d/b", "/memfs/d/e", "/local/a", "/local/d", "/"]}
    document["components"]["parameters"]["path"]["schema"] = paths
    document["components"]["parameters"]["id"]["schema"] = {"type": "integer", "minimum": 1, "maximum": 8}
    for name, item in document["paths"].items():
        for operation in item.values():
            body = operation.get("requestBody", {}).get("content", {}).get("application/json", {}).get("schema", {})
            mounts = name.endswith(("/mount", "/unmount"))
            for field in ("path", "newPath"):
                if field in body.get("properties", {}):
                    body["properties"][field] = {"enum": ["/m1", "/m2"]} if mounts else paths
            if "fstype" in body.get("properties", {}):
                body["properties"]["fstype"] = {"enum": ["memfs", "localfs", "nofs"]}
    return document


def create_files(server):
    for folder in ("/memfs/d", "/local/d"):
        server.succeed("POST", f"/api/v1/directories?path={folder}")
    for file in ("/memfs/a", "/memfs/d/b", "/local/a"):
        server.succeed("PUT", f"/api/v1/files?path={file}", b"first line\nsecond line\n")


@pytest.mark.full
def test_unmodified_document(server):
    document = fetch_document(server)
    assert document.get("openapi") == "3.1.0"
    output = run_schemathesis(server, document)
    assert "No issues found" in output, output[-500:]


@pytest.mark.full
def test_with_paths_that_exist(server):
    create_files(server)
    document = with_existing_paths(fetch_document(server))
    run_schemathesis(server, document, "fuzzing", examples=3 * EXAMPLES, mode="positive")
    successes = server.metric('ragfs_http_responses_total{class="2xx"}')
    assert successes > 200, f"only {successes} requests succeeded"


def test_documented_authentication_is_enforced():
    """The server requires a token for every operation that the document marks as protected."""
    with Server({"tokens_env": "TOKENS"}, environment={"TOKENS": f"{TOKEN} scopes=read,write,admin,metrics"}) as server:
        bearer = {"Authorization": f"Bearer {TOKEN}"}
        assert server.request("GET", "/openapi.json")[0] == 401, "the document itself needs a token"
        document = fetch_document(server, bearer)
        assert document["components"]["securitySchemes"]["bearer"]["scheme"] == "bearer"
        run_schemathesis(server, document, "fuzzing", bearer.items(), examples=3)
