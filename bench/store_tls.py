"""The certificate of the benchmarks' S3 server, and the settings with which clients trust it.

A client loads about 140 CA certificates to reach a cloud store, and that can cost more than its requests. The clients
therefore get a copy of the system's whole bundle with one more CA. The system's own files stay unchanged.
"""

import os
import ssl
import tempfile
import threading
from functools import cache
from pathlib import Path

from harness.support import ROOT, run

SYSTEM_BUNDLE = Path("/etc/ssl/certs/ca-certificates.crt")
NEW_CERTIFICATE = "openssl req -x509 -days 7 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256".split()
_creating = threading.Lock()


@cache
def _create_files() -> tempfile.TemporaryDirectory[str]:
    """The directory lasts until the process ends. It is in build/, because some benchmarks replace their /tmp."""
    directory = tempfile.TemporaryDirectory(prefix="tls-", dir=ROOT / "build")
    authority = ["-subj", "/CN=RAGFS benchmarks", "-keyout", "ca.key", "-out", "ca.pem"]
    server = ["-subj", "/CN=127.0.0.1", "-keyout", "server.key", "-out", "server.pem"]
    server += ["-CA", "ca.pem", "-CAkey", "ca.key"]
    server += ["-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"]
    for arguments in (authority, server):
        run([*NEW_CERTIFICATE, *arguments], cwd=directory.name)
    folder = Path(directory.name)
    (folder / "bundle.pem").write_bytes(SYSTEM_BUNDLE.read_bytes() + (folder / "ca.pem").read_bytes())
    return directory


def _file(name: str) -> str:
    with _creating:
        return f"{_create_files().name}/{name}"


def server_context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_3  # the proxy charges one round trip for the handshake
    # Some systems prefer P-384, whose key exchange costs the proxy 25 times as much CPU time.
    context.set_ecdh_curve("prime256v1")
    context.load_cert_chain(_file("server.pem"), _file("server.key"))
    return context


def trust_variables() -> dict[str, str]:
    """For a process that inherits no environment.

    RAGFS, upstream's module and rclone read SSL_CERT_FILE, and the program s3fs reads CURL_CA_BUNDLE. These replace
    only the path of the bundle, so libcurl and Go still use the system's directory of certificates too.
    """
    return dict.fromkeys(("SSL_CERT_FILE", "CURL_CA_BUNDLE"), _file("bundle.pem"))


def trust_in_this_process() -> None:
    """Also applies to children that inherit the environment. botocore reads AWS_CA_BUNDLE, which RAGFS prefers too."""
    os.environ.update(trust_variables(), AWS_CA_BUNDLE=_file("bundle.pem"))
    os.environ.pop("SSL_CERT_DIR", None)
