"""Signed requests to an S3 store, its policies, and mounts of it."""

import contextlib
import hashlib
import hmac
import http.client
import json
import re
import time
import urllib.parse
from pathlib import Path
from urllib.parse import quote
from xml.etree import ElementTree

from harness.deployed import config_file, python_calls
from harness.s3_proxy import DENIED, NOT_IMPLEMENTED, Request
from harness.s3_servers import KEY, SECRET

MEMORY_LOCKS = {"pathlock": {"provider": "memory"}}


def unsigned_headers(request: Request) -> set[str]:
    """The headers that Ceph 19.2.6 and later require in the signature, and that the client has not signed."""
    signed = re.search(r"SignedHeaders=([^,]*)", request.headers.get("authorization", ""))
    needed = {name for name in request.headers if name in ("content-type", "host") or name.startswith("x-amz-")}
    return needed - {*signed[1].split(";")} if signed else set()


def send(store: str, request: Request, service: str = "s3", keys: tuple = (KEY, SECRET)) -> tuple[int, dict, bytes]:
    """Signs the request and sends it. Like most proxies, this drops the response's Server header.

    A client's unsigned Content-Type is refused, because the new signature would hide that fault. Other headers may have
    been added by a proxy's handler, so s3_deviations.deviating() checks those before its handler runs.
    """
    if "content-type" in unsigned_headers(request):
        return DENIED
    host, date = store.removeprefix("http://"), time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    digest = hashlib.sha256(request.body).hexdigest()
    headers = {
        name: value
        for name, value in request.headers.items()
        if name not in ("authorization", "content-length", "x-amz-security-token")
    }
    headers = dict(sorted({**headers, "host": host, "x-amz-date": date, "x-amz-content-sha256": digest}.items()))
    query = urllib.parse.urlencode(sorted(request.query.items()), quote_via=urllib.parse.quote)
    lines = [f"{name}:{' '.join(value.split())}" for name, value in headers.items()]
    canonical = "\n".join([request.method, request.path, query, *lines, "", ";".join(headers), digest])
    scope = [date[:8], "us-east-1", service, "aws4_request"]
    key = f"AWS4{keys[1]}".encode()
    to_sign = "\n".join(["AWS4-HMAC-SHA256", date, "/".join(scope), hashlib.sha256(canonical.encode()).hexdigest()])
    for text in (*scope, to_sign):
        key = hmac.digest(key, text.encode(), "sha256")
    headers["authorization"] = (
        f"AWS4-HMAC-SHA256 Credential={keys[0]}/{'/'.join(scope)}, "
        f"SignedHeaders={';'.join(headers)}, Signature={key.hex()}"
    )
    with contextlib.closing(http.client.HTTPConnection(host, timeout=60)) as connection:
        connection.request(request.method, f"{request.path}?{query}", request.body, headers)
        response = connection.getresponse()
        return (
            response.status,
            {
                name.lower(): value
                for name, value in response.getheaders()
                if name.lower() not in ("server", "transfer-encoding")
            },
            response.read(),
        )


def put_objects(store: str, objects: dict[str, str]) -> None:
    for key, text in objects.items():
        assert send(store, Request("PUT", f"/tree/{quote(key)}", {}, {}, text.encode()))[0] == 200


def objects_below(store: str, prefix: str) -> dict[str, str]:
    """Returns the content of every object except the epoch record, by its key without `prefix`."""
    keys, query = [], {"list-type": "2", "prefix": prefix}
    while True:
        listing = ElementTree.fromstring(send(store, Request("GET", "/tree", query, {}))[2])
        keys += [key.text for key in listing.findall(".//{*}Key") if not key.text.endswith("/.ragfs-s3-epoch")]
        if listing.findtext("{*}IsTruncated") != "true":
            break
        query["continuation-token"] = listing.findtext("{*}NextContinuationToken")
    return {
        key.removeprefix(prefix): send(store, Request("GET", quote(f"/tree/{key}"), {}, {}))[2].decode() for key in keys
    }


def session(store: str, *statements: dict) -> dict:
    """Returns temporary credentials from MinIO's STS. Policy statements, if any, restrict them."""
    form = {"Action": "AssumeRole", "Version": "2011-06-15"}
    if statements:
        form["Policy"] = json.dumps({"Version": "2012-10-17", "Statement": statements})
    status, _, body = send(
        store,
        Request(
            "POST",
            "/",
            {},
            {"content-type": "application/x-www-form-urlencoded"},
            urllib.parse.urlencode(form).encode(),
        ),
        "sts",
    )
    assert status == 200, body
    return {field.tag.split("}")[1]: field.text for field in ElementTree.fromstring(body).find(".//{*}Credentials")}


def use_keys(monkeypatch, keys: dict | None = None) -> None:
    """Puts the result of session(), or else the root key, into the environment."""
    keys = keys or {"AccessKeyId": KEY, "SecretAccessKey": SECRET, "SessionToken": ""}
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", keys["AccessKeyId"])
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", keys["SecretAccessKey"])
    monkeypatch.setenv("AWS_SESSION_TOKEN", keys["SessionToken"])


def cli(folder: Path, store: str, prefix: str, locks: str | None = None, **s3) -> list:
    """Returns the CLI's options for an s3fs mount at /local."""
    mount = {"path": "/local", "type": "s3fs", "s3": {"bucket": "tree", "endpoint": store, "prefix": prefix, **s3}}
    return ["-c", config_file(folder, mounts=[mount], **({"pathlock": {"provider": locks}} if locks else {}))]


def module_calls(store: str, prefix: str, calls: list, config: dict | None = None, **s3) -> tuple[list, str]:
    """Mounts s3fs at /local in the Python module. Returns the results of mount() and the calls, and the log."""
    mount = ["mount", "s3fs", "/local", {"bucket": "tree", "endpoint": store, "prefix": prefix, **s3}]
    return python_calls([mount, *calls], config={"service_name": "test", **(config or {})})


def below(directory: str, files: dict) -> dict:
    return {f"{directory}/{name}": text for name, text in files.items()}


def without(store: str, headers: tuple, ignore: bool):
    """Returns a proxy's handler for a store that rejects or ignores the given request headers."""

    def respond(request):
        if any(name in request.headers for name in headers) and not ignore:
            return NOT_IMPLEMENTED
        request.headers = {name: value for name, value in request.headers.items() if name not in headers}
        return send(store, request)

    return respond


def allow(actions: str, resource: str, **condition) -> dict:
    return {
        "Effect": "Allow",
        "Action": [f"s3:{action}" for action in actions.split()],
        "Resource": [f"arn:aws:s3:::{resource}"],
        **({"Condition": condition} if condition else {}),
    }
