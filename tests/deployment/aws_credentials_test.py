"""The standard AWS sources of credentials and trust settings. Every endpoint is on the loopback interface."""

import contextlib
import datetime
import json
import os
import re
import threading
import time
import urllib.parse
from pathlib import Path

import pytest

from harness.command import succeeds, try_ragfs
from harness.config import s3_mount
from harness.deployed import errors, server
from harness.levels import full
from harness.s3_deployed import MEMORY_LOCKS, cli, module_calls, objects_below, send, session, use_keys
from harness.s3_proxy import NO_SUCH_KEY, endpoint
from harness.support import installed_tool, run, wait_until

pytestmark = pytest.mark.integration

ROLE = "arn:aws:iam::123456789012:role/agents"
EMPTY_LISTING = b"<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>"


@pytest.fixture(autouse=True)
def no_aws_settings(monkeypatch, tmp_path):
    for name in [name for name in os.environ if re.match("AWS_(?!EC2_METADATA_DISABLED)|SSL_CERT", name)]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))


def keys_named(name: str, seconds: float = 3600) -> dict:
    expires = datetime.datetime.now(datetime.timezone(datetime.timedelta(hours=-7))) + datetime.timedelta(0, seconds)
    return {
        "AccessKeyId": name,
        "SecretAccessKey": "hidden",
        "SessionToken": "hidden",
        "Expiration": expires.isoformat(),
    }


def key_of(request) -> str:
    return re.search("Credential=(.*?)/", request.headers["authorization"]).group(1)


class Issuer:
    """STS, a container endpoint and IMDSv2 in one. `issue(source)` returns credentials, or None for status 500."""

    def __init__(self, folder: Path, issue):
        self.folder, self.issue, self.token = folder, issue, folder / "token"
        self.token.write_text("first.token+/=")

    def __call__(self, request):
        form = dict(urllib.parse.parse_qsl(request.body.decode()))
        if request.path == "/latest/api/token":
            allowed = request.method == "PUT" and "x-aws-ec2-metadata-token-ttl-seconds" in request.headers
            return (200, {}, b"imds-token") if allowed else (400, {}, b"")
        if request.path.startswith("/latest/"):
            source, allowed = "imds", request.headers.get("x-aws-ec2-metadata-token") == "imds-token"
            if allowed and not request.path.endswith("/security-credentials/agents"):
                return 200, {}, b"agents"
        elif request.path == "/container":
            source, allowed = "container", request.headers.get("authorization") == self.token.read_text()
        else:
            source = "web"
            allowed = (form.get("Action"), form.get("RoleArn"), form.get("WebIdentityToken")) == (
                "AssumeRoleWithWebIdentity",
                ROLE,
                self.token.read_text(),
            )
        if not allowed:
            return 403, {}, b"<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>"
        if not (keys := self.issue(source)):
            return 500, {}, b""
        if source != "web":
            return 200, {}, json.dumps({**keys, "Token": keys["SessionToken"]}).encode()
        fields = "".join(f"<{name}>{value}</{name}>" for name, value in keys.items())
        return (
            200,
            {},
            (
                "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult>"
                f"<Credentials>{fields}</Credentials></AssumeRoleWithWebIdentityResult>"
                "</AssumeRoleWithWebIdentityResponse>"
            ).encode(),
        )

    def file(self, text: str) -> str:
        path = self.folder / f"a file {len(list(self.folder.iterdir()))}"
        path.write_text(text)
        return str(path)

    def profile(self, text: str) -> dict:
        return {"AWS_CONFIG_FILE": self.file(f"[default]\n{text}\n")}

    def process(self, keys: dict) -> str:
        return f"credential_process = cat '{self.file(json.dumps({'Version': 1, **keys}))}'"

    def environments(self, url: str) -> dict:
        """The variables that select each source."""
        return {
            "web": {
                "AWS_WEB_IDENTITY_TOKEN_FILE": str(self.token),
                "AWS_ROLE_ARN": ROLE,
                "AWS_ENDPOINT_URL_STS": url,
                "AWS_DEFAULT_REGION": "us-east-1",
            },
            "container": {
                "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{url}/container",
                "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(self.token),
            },
            "imds": {"AWS_EC2_METADATA_DISABLED": "false", "AWS_EC2_METADATA_SERVICE_ENDPOINT": url},
        }


def order_cases(issuer: Issuer, url: str) -> list[tuple[str | None, dict]]:
    """Returns the expected access key, or None for an error, and the environment."""
    web, container, imds = issuer.environments(url).values()
    keys = "aws_access_key_id = {}\naws_secret_access_key = s\n".format
    process = issuer.process(keys_named("process"))
    chain = [
        ("imds", imds),
        ("container", container),
        ("config", issuer.profile(keys("config"))),
        ("process", issuer.profile(keys("config") + process)),
        ("file", {"AWS_SHARED_CREDENTIALS_FILE": issuer.file("[default]\n" + keys("file"))}),
        ("web", web),
        ("env", {"AWS_ACCESS_KEY_ID": "env", "AWS_SECRET_ACCESS_KEY": "s"}),
    ]
    cases, so_far = [], {}
    for name, environment in chain:
        so_far = {**so_far, **environment}
        cases.append((name, so_far))
    named = issuer.file(f"[default]\n{keys('default')}[profile work]\n  {process}\n")
    spellings = [
        (
            "upper",
            {
                "AWS_SHARED_CREDENTIALS_FILE": issuer.file(
                    "[default]\nAWS_ACCESS_KEY_ID=upper\nAWS_SECRET_ACCESS_KEY=s\n"
                )
            },
        ),
        ("colon", issuer.profile(keys("colon").replace(" =", ":"))),
        ("process", issuer.profile(process.replace("cat ", "cat\n  ", 1))),
        (
            "quoted",
            {"AWS_CONFIG_FILE": issuer.file('[profile  "my work"]\n' + keys("quoted")), "AWS_PROFILE": "my work"},
        ),
    ]
    return [
        *cases,
        *spellings,
        (None, {}),
        (None, {**imds, "AWS_EC2_METADATA_DISABLED": "TRUE"}),
        ("process", {"AWS_CONFIG_FILE": named, "AWS_PROFILE": "work"}),
        (
            "web",
            {
                "AWS_ENDPOINT_URL": url,
                **issuer.profile(f"region = us-east-1\nrole_arn = {ROLE}\nweb_identity_token_file = {issuer.token}"),
            },
        ),
        (
            "container",
            {
                "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{url}/container",
                "AWS_CONTAINER_AUTHORIZATION_TOKEN": issuer.token.read_text(),
            },
        ),
        # A source that is configured but broken must not give way to the instance role.
        *(
            (None, {**imds, **broken})
            for broken in (
                {"AWS_ACCESS_KEY_ID": "env"},
                {"AWS_PROFILE": "missing"},
                {**web, "AWS_ROLE_ARN": ROLE + "x"},
                {**web, "AWS_WEB_IDENTITY_TOKEN_FILE": "/missing"},
                issuer.profile("credential_process = false"),
                issuer.profile("credential_process = echo hidden"),
                issuer.profile(issuer.process({**keys_named("process"), "Version": 2})),
                issuer.profile(f"role_arn = {ROLE}\nsource_profile = missing"),
                {**container, "AWS_CONTAINER_CREDENTIALS_FULL_URI": url.replace("127.0.0.1", "0.0.0.0") + "/container"},
                {**container, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": issuer.file("a\r\nInjected: b")},
            )
        ),
    ]


def test_sources_are_tried_in_the_order_of_botocore(tmp_path):
    used = []

    def store(request):
        used.append(key_of(request))
        return (200, {}, EMPTY_LISTING) if request.query else NO_SUCH_KEY

    issuer = Issuer(tmp_path, keys_named)
    with endpoint(issuer) as url, endpoint(store) as store_url:
        cases = order_cases(issuer, url)
        reference = run(
            [installed_tool("venv/bin/python"), Path(__file__).with_name("botocore_reference.py")],
            stdin=json.dumps([{**os.environ, **environment} for _, environment in cases]),
        )
        assert json.loads(reference) == [expected for expected, _ in cases]
        options = cli(tmp_path, store_url, "p")
        for expected, environment in cases:
            used.clear()
            result = try_ragfs(*options, "ls", "/local", env=environment)
            assert set(used) == ({expected} if expected else set()), (environment, result.stderr)
            assert expected or re.search("no credentials for bucket tree|AWS profile", result.stderr), result.stderr
            assert "hidden" not in result.stderr and "first.token" not in result.stderr


@pytest.mark.parametrize("error", ["ENOSYS", "EPERM"])
def test_credential_process_needs_no_memfd(tmp_path, error):
    used = []

    def store(request):
        used.append(key_of(request))
        return (200, {}, EMPTY_LISTING) if request.query else NO_SUCH_KEY

    issuer = Issuer(tmp_path, keys_named)
    with endpoint(store) as url:
        succeeds(
            *cli(tmp_path, url, "p"),
            "ls",
            "/local",
            env=issuer.profile(issuer.process(keys_named("process"))),
            restrictions=[f"memfd_create={error}"],
        )
    assert set(used) == {"process"}


@pytest.mark.parametrize("failures", [1, 99])
@pytest.mark.parametrize("code", ["InvalidIdentityToken", "IDPCommunicationError"])
def test_a_passing_refusal_of_sts_does_not_prevent_the_start(tmp_path, code, failures):
    issuer, refusals = Issuer(tmp_path, keys_named), iter(range(failures))

    def sts(request):
        if next(refusals, None) is None:
            return issuer(request)
        return 400, {}, f"<ErrorResponse><Error><Code>{code}</Code></Error></ErrorResponse>".encode()

    def store(request):
        return (200, {}, EMPTY_LISTING) if request.query else NO_SUCH_KEY

    with endpoint(sts) as url, endpoint(store) as store_url:
        result = try_ragfs(*cli(tmp_path, store_url, "p"), "ls", "/local", env=issuer.environments(url)["web"])
    assert (result.returncode == 0, code in result.stderr) == (failures == 1, failures > 1), result.stderr


def test_long_output_of_credential_process_is_an_error(tmp_path):
    issuer = Issuer(tmp_path, keys_named)
    output = issuer.file(json.dumps({"Version": 1, **keys_named("process")}) + " " * (1 << 20))
    with endpoint(lambda _: (200, {}, EMPTY_LISTING)) as url:
        profile = issuer.profile(f"credential_process = cat '{output}'")
        result = try_ragfs(*cli(tmp_path, url, "p"), "ls", "/local", env=profile)
    assert result.returncode != 0 and "printed more than 1 MiB" in result.stderr, result.stderr


def test_every_source_signs_files(minio, tmp_path, monkeypatch):
    keys = session(minio)
    issuer = Issuer(tmp_path, lambda _: keys)
    with endpoint(issuer) as url:
        sources = {**issuer.environments(url), "process": issuer.profile(issuer.process(keys))}
        for source, environment in sources.items():
            with monkeypatch.context() as patch:
                for name, value in {**environment, "AWS_ENDPOINT_URL": minio}.items():
                    patch.setenv(name, value)
                results, _ = module_calls("", source, [["write", "/local/f", source]])
                assert not errors(results)
                assert succeeds(*cli(tmp_path, "", source), "cat", "/local/f") == source


@pytest.mark.parametrize(
    "source",
    ["web", full("container"), full("imds"), full("process")],
)
def test_credentials_are_renewed_before_they_expire(source, tmp_path):
    """The issuer then fails until the credentials have expired, and recovers with a rotated token."""
    lifetime_s, expiry, used, late = 6, {}, [], []
    available = threading.Event()
    available.set()

    def issue(_source):
        name = f"key{len(expiry)}"
        expiry[name] = time.time() + lifetime_s
        return keys_named(name, lifetime_s) if available.is_set() else None

    def store(request):
        used.append(key_of(request))
        if time.time() > expiry[used[-1]] + 1:  # a request may be signed just before the expiry
            late.append(request)
        return (200, {}, EMPTY_LISTING) if request.query else NO_SUCH_KEY

    def process_output(_request):
        keys = issue("process")
        return (200, {}, json.dumps({"Version": 1, **keys}).encode()) if keys else (500, {}, b"")

    issuer = Issuer(tmp_path, issue)
    with endpoint(process_output if source == "process" else issuer) as url, endpoint(store) as store_url:
        script = issuer.file(
            f"exec 3<>/dev/tcp/127.0.0.1/{url.split(':')[2]}\nprintf 'GET / HTTP/1.0\\r\\n\\r\\n' >&3; tail -n 1 <&3"
        )
        environment = issuer.environments(url).get(source) or issuer.profile(f'credential_process = bash "{script}"')
        mount = [s3_mount(store_url)]
        with server(mounts=mount, environment=environment) as served:

            def stat() -> tuple[int, bytes]:
                status, _, body = served.request("GET", "/api/v1/stat?path=/s3/missing")
                time.sleep(0.1)
                return status, body

            assert stat()[0] == 404
            first = used[-1]
            assert wait_until(lambda: stat()[0] == 404 and used[-1] != first)
            assert time.time() < expiry[first] and len(expiry) <= 3
            available.clear()
            assert wait_until(lambda: stat()[0] != 404)
            # Fractions of a second are dropped from the expiry time.
            assert time.time() >= expiry[used[-1]] - 1, "valid credentials must outlast a failed renewal"
            assert "cannot be renewed" in stat()[1].decode() + served.stderr()
            issuer.token.write_text("second.token")
            available.set()
            assert wait_until(lambda: stat()[0] == 404)
    assert not late


def test_a_process_slower_than_every_request_renews_credentials(tmp_path):
    used = []

    def store(request):
        used.append(key_of(request))
        return (200, {}, EMPTY_LISTING) if request.query else NO_SUCH_KEY

    issuer = Issuer(tmp_path, keys_named)
    first = issuer.file(json.dumps({"Version": 1, **keys_named("first", 4)}))
    second = issuer.file(json.dumps({"Version": 1, **keys_named("second")}))
    script = issuer.file(f"if [ -e '{first}' ]; then cat '{first}'; rm '{first}'; else sleep 1; cat '{second}'; fi")
    with (
        endpoint(store) as url,
        server(
            server={"request_timeout_ms": 500},
            environment=issuer.profile(f'credential_process = sh "{script}"'),
            mounts=[s3_mount(url)],
        ) as served,
    ):

        def is_renewed() -> bool:
            served.request("GET", "/api/v1/stat?path=/s3/missing")
            time.sleep(0.1)
            return "second" in used

        assert wait_until(is_renewed)


def test_revoked_credentials_are_replaced_before_they_expire(tmp_path):
    names = iter(["revoked", "valid"])

    def store(request):
        if key_of(request) == "revoked":
            return 400, {}, b"<Error><Code>ExpiredToken</Code></Error>"
        return (200, {}, EMPTY_LISTING) if request.query else NO_SUCH_KEY

    issuer = Issuer(tmp_path, lambda _: keys_named(next(names)))
    with endpoint(issuer) as url, endpoint(store) as store_url:
        # The proxy applies to the store alone, which no_proxy exempts.
        environment = {
            **issuer.environments(url.replace("127.0.0.1", "localhost"))["container"],
            "http_proxy": "http://127.0.0.1:1",
            "no_proxy": "127.0.0.1",
        }
        succeeds(*cli(tmp_path, store_url, "p"), "ls", "/local", env=environment)


def test_trust_settings_apply_to_every_interface(minio, tmp_path, monkeypatch):
    use_keys(monkeypatch)
    pem, other = tmp_path / "store.pem", tmp_path / "other.pem"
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
    (tmp_path / "config").write_text(f"[default]\nca_bundle = {pem}\n")
    with contextlib.ExitStack() as stack:
        url = stack.enter_context(endpoint(lambda request: send(minio, request), pem))
        for trusted, environment, s3 in (
            (False, {}, {}),
            (True, {"SSL_CERT_FILE": pem}, {}),
            (False, {"AWS_CA_BUNDLE": other, "SSL_CERT_FILE": pem}, {}),
            (True, {"AWS_CA_BUNDLE": pem, "SSL_CERT_FILE": other}, {}),
            (True, {"AWS_CONFIG_FILE": tmp_path / "config"}, {}),
            (True, {"AWS_CA_BUNDLE": other}, {"ca_file": str(pem)}),
        ):
            with monkeypatch.context() as patch:
                for name, value in environment.items():
                    patch.setenv(name, str(value))
                listed = try_ragfs(*cli(tmp_path, url, "p", **s3), "ls", "/local")
                assert listed.returncode == 0 if trusted else "certificate" in listed.stderr, listed.stderr
                mounted = module_calls(url, "p", [], MEMORY_LOCKS, **s3)[0]
                assert not errors(mounted) if trusted else "certificate" in mounted[0]["message"], mounted
        monkeypatch.delenv("AWS_ACCESS_KEY_ID")
        issuer = Issuer(tmp_path, keys_named)
        web = issuer.environments(stack.enter_context(endpoint(issuer, pem)))["web"]
        assert "certificate" in try_ragfs(*cli(tmp_path, url, "p"), "ls", "/local", env=web).stderr
        succeeds(*cli(tmp_path, url, "p"), "write", "/local/f", "x", env={**web, "AWS_CA_BUNDLE": str(pem)})
    assert objects_below(minio, "p/")["f"] == "x"
