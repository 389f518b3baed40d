"""With Debian's libraries, as in the wheel, the program finds the CA bundle of other distributions."""

import os

import pytest

from harness.command import ragfs
from harness.roots import make_tree
from harness.s3_deployed import cli, use_keys
from harness.s3_proxy import DENIED, endpoint
from harness.support import reserved_port, run

pytestmark = [pytest.mark.integration, pytest.mark.skipif(os.getuid() != 0, reason="requires root")]

BUNDLES = {"arch": "ssl/certs/ca-certificates.crt", "rhel": "pki/tls/certs/ca-bundle.crt", "suse": "ssl/ca-bundle.pem"}
REPLACE_ETC = 'mount -t tmpfs tmpfs /usr/lib/ssl && mount --bind "$0" /etc && exec "$@"'


@pytest.mark.parametrize("system", BUNDLES)
def test_clients_trust_the_bundle_unless_another_is_chosen(system, redis, tmp_path, monkeypatch):
    use_keys(monkeypatch)
    for name in ("SSL_CERT_FILE", "SSL_CERT_DIR", "AWS_CA_BUNDLE"):
        monkeypatch.delenv(name, raising=False)
    pem, other = tmp_path / "server.pem", tmp_path / "other.pem"
    for file in (pem, other):
        run(
            [
                "openssl",
                "req",
                "-x509",
                "-newkey",
                "ec",
                "-pkeyopt",
                "ec_paramgen_curve:P-256",
                "-nodes",
                "-subj",
                f"/CN={file.stem}",
                "-addext",
                "subjectAltName=IP:127.0.0.1",
                "-keyout",
                file,
                "-out",
                file,
            ]
        )
    tree, requests = make_tree(tmp_path / "tree", {}), []

    with reserved_port() as port, endpoint(lambda request: requests.append(request) or DENIED, pem) as url:
        redis.succeed(
            "CONFIG",
            "SET",
            "tls-cert-file",
            str(pem),
            "tls-key-file",
            str(pem),
            "tls-auth-clients",
            "no",
            "tls-port",
            str(port),
        )
        for bundle, variables, is_trusted in (
            (other, [], False),
            (pem, [f"SSL_CERT_FILE={other}"], False),
            (pem, [], True),
        ):
            etc = make_tree(tmp_path / "etc", {BUNDLES[system]: bundle.read_bytes()})
            prefix = ["env", *variables, "unshare", "--mount", "sh", "-c", REPLACE_ETC, etc]
            for arguments in ([*cli(tmp_path, url, "p"), "ls", "/local"], ["--server", url, "cache", "stats"]):
                requests.clear()
                errors = ragfs(*arguments, prefix=prefix, code=None).stderr
                assert bool(requests) == is_trusted, (arguments, errors)
            report = ragfs("--root", tree, "--cache", f"rediss://127.0.0.1:{port}", "doctor", prefix=prefix, code=None)
            assert ("stored and read back" if is_trusted else "certificate") in report.stdout, report
