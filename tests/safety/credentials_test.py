"""Malformed credentials stop the server or fail authentication. They never grant access."""

import pytest

from harness.command import try_ragfs
from harness.server import HOST, Server

TOKEN = "valid-token-0123456789"
OTHER = "other-token-0123456789"


def with_file(content):
    data = content if isinstance(content, bytes) else content.encode()
    return Server({"tokens_file": "tokens"}, before=lambda home: (home / "tokens").write_bytes(data))


def with_variable(content):
    return Server({"tokens_env": "TOKENS"}, environment={"TOKENS": content})


def status(server, token):
    return server.request("GET", "/api/v1/stat?path=/local", headers={"Authorization": f"Bearer {token}"})[0]


@pytest.mark.parametrize("start", [with_file, with_variable], ids=["file", "variable"])
def test_comments_hold_no_tokens(start):
    text = f"# ask ops; security@example.com\r\n  #{OTHER}\r\n\r\n{TOKEN}\t# replaces the old one; {OTHER}\r\n#;{OTHER}"
    with start(text) as server:
        assert status(server, TOKEN) == 200
        for word in ("security@example.com", OTHER, f"#{OTHER}", ""):
            assert status(server, word) == 401, word


def test_a_byte_order_mark_is_not_part_of_the_first_line():
    for text in (f"\ufeff{TOKEN}\n", f"\ufeff#{OTHER}\n{TOKEN}\n"):
        with with_file(text) as server:
            assert (status(server, TOKEN), status(server, OTHER)) == (200, 401)


def test_a_variable_may_separate_tokens_with_semicolons():
    with with_variable(f"{TOKEN} read-only; {OTHER} root=/memfs;") as server:
        assert (status(server, TOKEN), status(server, OTHER)) == (200, 403)


@pytest.mark.parametrize("start", [with_file, with_variable], ids=["file", "variable"])
def test_malformed_tokens_stop_the_server(start):
    for text, reason in (
        ("", "no token"),
        (" \n\n", "no token"),
        (f"# {TOKEN}; {OTHER}\n", "no token"),
        (f"; {OTHER}\n{TOKEN}", "line 1: "),
        (f"{TOKEN}\nsecurity@example.com", "line 2: a token consists of"),
        (f"{TOKEN}\n  root=/local/wrapped-line", "line 2: a token consists of"),
        (f"{TOKEN}\n{'-' * 40}", "line 2: a token consists of"),
        (f"{TOKEN}\u00a0read-only", "a token consists of"),
        (f'"{TOKEN}"', "a token consists of"),
        (f"{TOKEN}\nshort{'=' * 20}", "shorter than 16"),
        (f"{TOKEN} # comment\r read-only", "control character"),
        (f"{TOKEN} read-only\n{TOKEN}", "line 2: duplicate"),
        (f"{TOKEN} {OTHER}", "unknown attribute"),
        (f"{TOKEN} readonly", "unknown attribute"),
        (f"{TOKEN} root=/local/a root=/", "given twice"),
        (f"{TOKEN} root=/a account=a account=b", "given twice"),
        (f"{TOKEN} read-only scopes=write", "given twice"),
        (f"{TOKEN} scopes=", "scopes= takes"),
        (f"{TOKEN} scopes=read,root", "scopes= takes"),
        (f"{TOKEN} root=", "root= takes"),
        (f"{TOKEN} root=local", "root= takes"),
        (f"{TOKEN} root=/a/..", "root= takes"),
        (f"{TOKEN} account=acme", "needs root="),
        (f"{TOKEN} account=acme root=/ scopes=admin", "all tenants"),
        (f"{TOKEN} root=/local/acme scopes=metrics", "all tenants"),
    ):
        with start(text) as server:
            assert not server.url and reason in server.start_error, f"{text!r}: {server.start_error}"
            assert "-token-" not in server.start_error, "the message must not quote a token"


def test_unusable_token_files_stop_the_server():
    for content, reason in ((f"{TOKEN} ; {OTHER}", "';'"), (TOKEN.encode("utf-16"), "control character")):
        with with_file(content) as server:
            assert not server.url and reason in server.start_error, server.start_error
    for file, reason in (("", "empty"), ("/", "Is a directory"), ("/dev/zero", "larger than")):
        with Server(arguments=["--tokens-file", file]) as server:
            assert not server.url and reason in server.start_error, f"{file!r}: {server.start_error}"


def test_authorization_header_is_parsed_strictly():
    with with_file(TOKEN) as server:
        for values, expected in (
            ([f"bearer {TOKEN}"], 200),
            ([f"BEARER   {TOKEN}"], 200),
            ([TOKEN], 401),
            (["Bearer"], 401),
            ([f"Bearer{TOKEN}"], 401),
            ([f"Basic {TOKEN}"], 401),
            ([f"Bearer {TOKEN} x"], 401),
            ([f"Bearer {TOKEN}", f"Bearer {OTHER}"], 401),
        ):
            lines = "".join(f"Authorization: {value}\r\n" for value in values).encode()
            reply = server.raw(b"GET /api/v1/stat?path=/ HTTP/1.1\r\n" + HOST + lines + b"\r\n")
            assert int(reply.split()[1]) == expected, values


def test_password_file_must_hold_one_line(redis):
    redis.require_password("s3cret #;")
    cache = {
        "provider": "redis",
        "operation_timeout_ms": 20000,
        "redis": {"endpoints": [redis.url], "connect_timeout_ms": 20000, "password_file": "password"},
    }
    for content, reason in (
        (b"s3cret #;\n", ""),
        (b"\xef\xbb\xbfs3cret #;\r\n", ""),
        (b"\n", "is empty"),
        (b"# production\ns3cret #;\n", "one line"),
        (b"s3cret #;\0x", "one line"),
    ):
        with Server(cache=cache, before=lambda home: (home / "password").write_bytes(content)) as server:
            if reason:
                assert not server.url and reason in server.start_error and "s3cret" not in server.start_error, content
                continue
            server.stop()
            doctor = try_ragfs("-c", server.config, "doctor")
            assert doctor.returncode == 0, (content, doctor.stdout)
