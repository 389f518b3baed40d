"""Loopback HTTP endpoints, signed requests and mounts for the S3 deployment tests."""

import contextlib
import hashlib
import hmac
import http.client
import json
import ssl
import threading
import time
import urllib.parse
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import quote
from xml.etree import ElementTree

from deployed import config_file, python_calls
from s3_servers import KEY, SECRET

NOT_IMPLEMENTED = (501, {}, b"<Error><Code>NotImplemented</Code></Error>")
DENIED = (403, {}, b"<Error><Code>AccessDenied</Code></Error>")
MEMORY_LOCKS = {"pathlock": {"provider": "memory"}}


@dataclass
class Request:
    method: str
    path: str  # percent-encoded
    query: dict
    headers: dict  # names in lower case
    body: bytes = b""


@contextlib.contextmanager
def endpoint(respond, pem: Path | None = None):
    """Yields the URL of a server. With `pem`, it uses TLS.

    `respond(request)` returns status, headers and body, or None to close the connection.
    """

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def handle_request(self):
            path, _, query = self.path.partition("?")
            response = respond(
                Request(
                    self.command,
                    path,
                    dict(urllib.parse.parse_qsl(query, keep_blank_values=True)),
                    {name.lower(): value for name, value in self.headers.items()},
                    self.rfile.read(int(self.headers["Content-Length"] or 0)),
                )
            )
            if response is None:
                self.close_connection = True
                return
            status, headers, body = response
            self.send_response_only(status)
            for name, value in {**headers, **({} if self.command == "HEAD" else {"content-length": len(body)})}.items():
                self.send_header(name, value)
            self.end_headers()
            if self.command != "HEAD":
                self.wfile.write(body)

        do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = handle_request

    class Server(ThreadingHTTPServer):
        request_queue_size = 64

    with Server(("127.0.0.1", 0), Handler) as server:
        if pem:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(pem)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield f"{'https' if pem else 'http'}://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def send(store: str, request: Request, service: str = "s3", keys: tuple = (KEY, SECRET)) -> tuple[int, dict, bytes]:
    """Signs the request and sends it. Like most proxies, this drops the response's Server header."""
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
