"""--root with a URL, and the --cache options."""

import subprocess
from pathlib import Path

import pytest

from harness.command import USAGE, ragfs, ragfs_json
from harness.config import agfs_config, write_config
from harness.roots import database_url, make_tree
from harness.server import Server
from harness.support import reserved_port, run, wait_until

MIB = 1 << 20


def settings(*options) -> dict:
    return ragfs_json(*options, "config", "show")["storage"]["agfs"]


def test_options_become_settings(tmp_path, monkeypatch):
    def check(root, section, **expected):
        [mount] = settings("--root", root)["mounts"]
        assert {key: mount[section][key] for key in expected} == expected

    check("s3://bucket/a//b@c/", "s3", bucket="bucket", prefix="a/b@c")
    check(f"sqlite://{tmp_path}/a.db", "sql", backend="sqlite", db_path=f"{tmp_path}/a.db")
    check(
        "postgres://me%40home:p@ss/w?#rd@[::1]:5433/my%20db?sslmode=verify-full&sslrootcert=/ca.pem",
        "sql",
        backend="postgresql",
        user="me@home",
        host="::1",
        port=5433,
        database="my db",
        tls="verify",
        ca_file="/ca.pem",
    )
    for name, value in (("USER", "env"), ("DATABASE", "other"), ("SSLMODE", "require")):
        monkeypatch.setenv(f"PG{name}", value)
    check(
        "postgresql:///db?host=/run/postgresql", "sql", user="env", host="/run/postgresql", database="db", tls="require"
    )
    check("mariadb://u@h/db", "sql", backend="mariadb", host="h", port=0, tls="prefer")
    assert settings("--root", tmp_path, "--cache-size", "2G")["cache"]["embedded"]["dram_bytes"] == 2048 * MIB
    embedded = settings("--root", "s3://b", "--cache-size", "8MiB", "--cache-dir", tmp_path / "c")["cache"]["embedded"]
    assert (embedded["dram_bytes"], embedded["disk"]["capacity_bytes"]) == (8 * MIB, 8 * MIB)
    redis = settings("--root", "s3://b", "--cache", "rediss://u:p@h/3")["cache"]["redis"]
    assert [redis[key] for key in ("endpoints", "username", "db")] == [["rediss://h:6379"], "u", 3]
    assert not list(tmp_path.iterdir())


def test_conflicts_and_mistakes_are_errors_without_the_password(tmp_path):
    write_config(tmp_path / "ragfs.yaml", agfs_config(mounts=[{"path": "/", "type": "memfs"}]))
    for line, message in {
        "--cache redis://:hunter2@h ls": "--root",
        "--cache-size 1GiB -c ragfs.yaml ls": "--root",
        "--cache-dir c ls": "--root",
        "--root s3://b -c ragfs.yaml ls": "not both",
        "--root . --cache redis://h --cache-size 1GiB ls": "Redis",
        "--root . --cache redis://h --cache-dir c ls": "Redis",
        "--root . --cache-dir c ls": "inside the tree",
        "--root . --cache-size 1024 ls": "1 MiB",
        "--root . --cache-size much ls": "--cache-size",
        "--root s3://b --cache-dir ragfs.yaml ls": "--cache-dir",
        "--root . --cache memcached://u:hunter2@h ls": "redis://",
        "--root . --cache redis://:hunter2@h/x ls": "redis://",
        "--root . --cache u:hunter2@h ls": "URL",
        "--root ftp://u:hunter2@h ls": "unknown scheme",
        "--root s3://KEY:hunter2/x@b ls": "AWS_ACCESS_KEY_ID",
        "--root s3:// ls": "BUCKET",
        "--root sqlite: ls": "FILE",
        "--root postgres://u:hunter2 ls": "port",
        "--root postgres://u:hunter2?a=b@h/db ls": "unknown parameter",
        "--root postgres://u:hunter2%@h/db ls": "%25",
        "--root mysql://u:hunter2@h ls": "database",
        "--root mysql://u:hunter2@h/db?sslmode=maybe ls": "sslmode",
        "--root postgres:/u:hunter2@h/db ls": "No such file",
        "--root mysql://u:x@h/db?password=hunter2 ls": "twice",
        "--rot=postgres://u:hunter2@h/db ls": "--root",
        "postgres://h/db?password=hunter2 ls": "postgres://",
        "-c postgres://u:hunter2@h/db ls": "--root",
        "--root . export / postgres://u:hunter2@h/db": "--root",
        "config check postgres://u:hunter2@h/db": "--root",
    }.items():
        result = ragfs(*line.split(), cwd=tmp_path, code=USAGE)
        assert message in result.stderr and "hunter2" not in result.stdout + result.stderr, (line, result.stderr)
    script = "ls --cache=redis://:hunter2@h\nls --cache-size 1GiB\nls --root=mysql://u:hunter2@h/db"
    errors = ragfs("shell", cwd=tmp_path, stdin=script, code=USAGE).stderr
    assert errors.count("before `shell`") == 3 and "hunter2" not in errors
    with reserved_port() as port:
        for root in (f"postgres://u:hunter2@127.0.0.1:{port}/db", f"mysql://u@127.0.0.1:{port}/db?password=hunter2"):
            for command in ("ls", "doctor", "config show", "config check"):
                result = ragfs("--root", root, *command.split(), code=None)
                assert str(port) in result.stdout + result.stderr and "hunter2" not in result.stdout + result.stderr
    assert [path.name for path in tmp_path.iterdir()] == ["ragfs.yaml"]


def test_cache_directory_survives_the_process(tmp_path):
    options = ("--root", f"sqlite:{tmp_path}/tree.db", "--cache-dir", tmp_path / "new/cache", "--cache-size", "16MiB")
    ragfs(*options, "write", "/f", "cached content")
    assert any(b"cached content" in path.read_bytes() for path in (tmp_path / "new").rglob("*") if path.is_file())
    assert (tmp_path / "new/cache").stat().st_mode & 0o077 == 0
    ragfs(*options[:2], "write", "/f", "newer content")
    result = ragfs(*options, "cat", "/f")
    assert (result.stdout, result.stderr) == ("newer content", "")


def test_mistyped_sqlite_file(tmp_path):
    assert "typo.db" in ragfs("--root", "sqlite:typo.db", "export", "/", "backup", cwd=tmp_path, code=1).stderr
    assert not list(tmp_path.iterdir())
    assert "--root: database" in ragfs("--root", "sqlite:no/a.db", "ls", cwd=tmp_path, code=3).stderr


@pytest.mark.integration
def test_database_on_another_port_is_another_tree(postgresql):
    root = database_url("postgres", postgresql)
    with Server.of("--root", root) as server, reserved_port() as port:
        assert ragfs_json("--root", root, "stats")["process"]["pid"] == server.process.pid
        ragfs("--root", database_url("postgres", {**postgresql, "port": port}), "cache", "off", code=6)


def test_server_caches_in_redis_and_hides_its_password(tmp_path, redis):
    redis.require_password("hunter2/@")
    tree = make_tree(tmp_path / "tree", {"f": b"content"})
    url = f"redis://:hunter2%2F@@127.0.0.1:{redis.port}/2"
    with Server.of("--root", tree, "--cache", url) as server:

        def is_cached():
            assert server.fetch("/api/v1/files?path=/f") == "content"
            return ":file:" in redis.cli("-n", "2", "keys", "*")

        assert wait_until(is_cached)
        shown = [server.fetch(target) for target in ("/health", "/metrics", "/api/v1/mounts", "/api/v1/cache/stats")]
        shown.append(Path(f"/proc/{server.process.pid}/cmdline").read_text())
        server.stop()
        shown.append(server.stderr())
    wrong = ragfs("--root", tree, "--cache", url.replace("%2F", "x"), "doctor", code=None)
    assert wrong.returncode != 0
    assert "hunter2" not in "".join([*shown, wrong.stdout, wrong.stderr])


def test_redis_with_tls(tmp_path, monkeypatch):
    key, certificate = tmp_path / "key.pem", tmp_path / "certificate.pem"
    run(
        [
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:prime256v1",
            "-nodes",
            "-subj",
            "/CN=localhost",
            "-addext",
            "subjectAltName=IP:127.0.0.1",
            "-keyout",
            key,
            "-out",
            certificate,
        ]
    )
    with reserved_port() as port:
        command = [
            "redis-server",
            "--port",
            "0",
            "--bind",
            "127.0.0.1",
            "--tls-port",
            str(port),
            "--tls-cert-file",
            certificate,
            "--tls-key-file",
            key,
            "--tls-auth-clients",
            "no",
            "--save",
            "",
        ]
        options = ("--root", make_tree(tmp_path / "tree", {}), "--cache", f"rediss://127.0.0.1:{port}", "doctor")
        with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.DEVNULL) as server:
            try:
                assert wait_until(lambda: "certificate" in ragfs(*options, code=None).stdout)
                monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
                assert wait_until(lambda: ragfs(*options, code=None).returncode == 0)
            finally:
                server.kill()


@pytest.mark.integration
def test_postgresql_password(tmp_path, postgresql, monkeypatch):
    psql = [max(Path("/usr/lib/postgresql").glob("*/bin/psql")), database_url("postgres", postgresql), "-c"]
    run([*psql, "ALTER USER ragfs PASSWORD 'hunter2:/@'"])
    (tmp_path / "data/pg_hba.conf").write_text("host all all 127.0.0.1/32 scram-sha-256\n")
    run([*psql, "SELECT pg_reload_conf()"])
    wrong = database_url("postgres", postgresql, "hunter2x")
    assert wait_until(lambda: ragfs("--root", wrong, "ls", code=None).returncode != 0)
    root = database_url("postgres", postgresql, "hunter2%3A%2F%40")
    results = [ragfs("--root", wrong, command, code=None) for command in ("ls", "doctor")]
    results += [ragfs("--root", root, *command) for command in (["write", "/f", "text"], ["doctor"], ["tour"])]
    assert "hunter2" not in "".join(result.stdout + result.stderr for result in results)
    with Server.of("--root", root) as server:
        assert "hunter2" not in server.fetch("/api/v1/mounts") + server.fetch("/health")
    monkeypatch.setenv("PGPASSWORD", "hunter2:/@")
    assert ragfs("--root", ragfs_json("--root", root, "tour")["source"], "cat", "/f").stdout == "text"
