"""Real S3 stores on loopback. Each is installed on its first use, and has the bucket "tree"."""

import contextlib
import subprocess
import sysconfig
import uuid
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote

import pytest

from harness.s3_deployed import send
from harness.s3_proxy import Request
from harness.s3_servers import KEY, SECRET, minio_process
from harness.support import ROOT, ServerProcess, installed_tool, reserved_port, run, server_directory, wait_until

CEPH_CONFIG = """[global]
fsid = {fsid}
run dir = {home}
crash dir = {home}
mon data = {home}/mon
osd data = {home}/osd
rgw data = {home}
log file = {home}/$name.log
mon cluster log file = {home}/cluster.log
admin socket =
erasure code dir = {libraries}/ceph/erasure-code
plugin dir = {libraries}/ceph
osd class dir = {libraries}/rados-classes
mon host = v2:127.0.0.1:{monitor_port}
public addr = 127.0.0.1
cluster addr = 127.0.0.1
auth cluster required = none
auth service required = none
auth client required = none
ms mon client mode = crc
mon data avail crit = 1
osd objectstore = memstore
memstore device bytes = 4G
osd pool default size = 1
osd pool default pg num = 1
osd crush chooseleaf type = 0
rgw frontends = beast endpoint=127.0.0.1:{port} tcp_nodelay=1
rgw thread pool size = 32
rgw override bucket index max shards = 2
"""

GARAGE_CONFIG = """metadata_dir = "{home}/meta"
data_dir = "{home}/data"
db_engine = "sqlite"
replication_factor = 1
rpc_bind_addr = "127.0.0.1:{rpc_port}"
rpc_public_addr = "127.0.0.1:{rpc_port}"
rpc_secret = "{secret}"
[s3_api]
s3_region = "us-east-1"
api_bind_addr = "127.0.0.1:{port}"
"""


@dataclass(frozen=True)
class Store:
    endpoint: str
    key: str = KEY
    secret: str = SECRET

    def send(self, request: Request) -> tuple[int, dict, bytes]:
        return send(self.endpoint, request, keys=(self.key, self.secret))

    def responds(self) -> bool:
        with contextlib.suppress(OSError):
            return self.send(Request("GET", "/", {}, {}))[0] < 500
        return False

    def put(self, objects: dict[str, bytes]) -> None:
        def put_one(key: str) -> None:
            request = Request("PUT", f"/tree/{quote(key)}", {}, {}, objects[key])
            assert wait_until(lambda: self.send(request)[0] == 200), key  # rclone can fail concurrent writes

        with ThreadPoolExecutor(4) as pool:
            list(pool.map(put_one, objects))

    def parameters(self, prefix: str) -> dict:
        """Of a mount in the Python module."""
        return {
            "bucket": "tree",
            "region": "us-east-1",
            "endpoint": self.endpoint,
            "prefix": prefix,
            "access_key_id": self.key,
            "secret_access_key": self.secret,
            "use_path_style": True,
        }

    def variables(self) -> dict[str, str]:
        return {"AWS_ENDPOINT_URL": self.endpoint, "AWS_ACCESS_KEY_ID": self.key, "AWS_SECRET_ACCESS_KEY": self.secret}


def _install(part: str) -> Path:
    run([ROOT / "scripts/install_test_tools.sh", part], timeout=None)
    return installed_tool(part)


def _start_ceph(stack: contextlib.ExitStack, home: Path, port: int) -> Store:
    usr, store = _install("ceph") / "usr", Store(f"http://127.0.0.1:{port}")
    libraries = usr / "lib" / sysconfig.get_config_var("MULTIARCH")
    fsid, monitor_port = str(uuid.uuid4()), stack.enter_context(reserved_port())
    (home / "osd").mkdir()
    (home / "conf").write_text(
        CEPH_CONFIG.format(fsid=fsid, home=home, libraries=libraries, monitor_port=monitor_port, port=port)
    )
    library_path = f"{usr}/lib:{libraries}:{libraries}/ceph:{usr.parent}/lib/{libraries.name}"
    env = [
        "env",
        "-i",
        f"PATH={usr}/bin:/usr/bin",
        f"LD_LIBRARY_PATH={library_path}",
        f"PYTHONPATH={usr}/lib/python3/dist-packages",
        f"CEPH_CONF={home}/conf",
    ]
    run([*env, "monmaptool", "--create", "--fsid", fsid, "--addv", "a", f"[v2:127.0.0.1:{monitor_port}]", home / "map"])
    run([*env, "ceph-mon", "-i", "a", "--mkfs", "--monmap", home / "map"])
    # The command after each of these two daemons waits for it.
    stack.enter_context(ServerProcess([*env, "ceph-mon", "-i", "a", "-f"], lambda: True))
    run([*env, "ceph", "osd", "create", fsid])
    run([*env, "ceph-osd", "-i", "0", "--mkfs", "--osd-uuid", fsid])
    stack.enter_context(ServerProcess([*env, "ceph-osd", "-i", "0", "-f"], lambda: True))
    run(
        [
            *env,
            "radosgw-admin",
            "user",
            "create",
            "--uid=u",
            "--display-name=u",
            f"--access-key={KEY}",
            f"--secret={SECRET}",
        ]
    )
    stack.enter_context(ServerProcess([*env, "radosgw", "-f"], store.responds))
    return store


def _start_garage(stack: contextlib.ExitStack, home: Path, port: int) -> Store:
    store = Store(f"http://127.0.0.1:{port}", "GK" + "1" * 24, "2" * 64)  # Garage accepts only this format
    (home / "conf").write_text(
        GARAGE_CONFIG.format(home=home, port=port, rpc_port=stack.enter_context(reserved_port()), secret=store.secret)
    )
    garage = ["env", "-i", "RUST_LOG=error", _install("garage") / "bin/garage", "-c", home / "conf"]
    stack.enter_context(ServerProcess([*garage, "server"], store.responds))
    node = run([*garage, "node", "id", "--quiet"]).partition("@")[0]
    for command in (
        f"layout assign -z z -c 1G {node}",
        "layout apply --version 1",
        f"key import --yes {store.key} {store.secret}",
        f"key allow --create-bucket {store.key}",
    ):
        run([*garage, *command.split()])
    return store


def _start_rclone(stack: contextlib.ExitStack, home: Path, port: int) -> Store:
    store = Store(f"http://127.0.0.1:{port}")
    (home / "data").mkdir()
    stack.enter_context(
        ServerProcess(
            [
                "env",
                "-i",
                f"HOME={home}",
                _install("rclone") / "bin/rclone",
                "serve",
                "s3",
                f"--addr=127.0.0.1:{port}",
                f"--auth-key={KEY},{SECRET}",
                f"--log-file={home}/log",
                "--no-unicode-normalization",
                home / "data",
            ],
            store.responds,
        )
    )
    return store


def _start_minio(stack: contextlib.ExitStack, home: Path, port: int) -> Store:
    stack.enter_context(minio_process(home, port))
    return Store(f"http://127.0.0.1:{port}")


_STARTERS = {"ceph": _start_ceph, "garage": _start_garage, "minio": _start_minio, "rclone": _start_rclone}


@contextlib.contextmanager
def running_store(name: str):
    """Yields a Store."""
    with server_directory() as home, reserved_port() as port, contextlib.ExitStack() as stack:
        store = _STARTERS[name](stack, Path(home), port)
        status, _, body = store.send(Request("PUT", "/tree", {}, {}))
        assert status in (200, 409), body
        yield store


@pytest.fixture
def seaweedfs(tmp_path):
    """The endpoint of a SeaweedFS server with the bucket "tree"."""
    with contextlib.ExitStack() as stack:
        ports = {
            name: stack.enter_context(reserved_port())
            for service in ("master", "volume", "filer", "s3")
            for name in (f"{service}.port", f"{service}.port.grpc")
        }
        process = stack.enter_context(
            subprocess.Popen(
                [
                    installed_tool("servers/bin/weed"),
                    "server",
                    f"-dir={tmp_path}",
                    "-ip=127.0.0.1",
                    "-ip.bind=127.0.0.1",
                    "-master.peers=none",
                    "-master.telemetry=false",
                    "-master.volumeSizeLimitMB=64",
                    "-s3",
                    "-s3.port.iceberg=0",
                    *(f"-{name}={port}" for name, port in ports.items()),
                ],
                env={
                    "HOME": tmp_path,
                    "AWS_ACCESS_KEY_ID": KEY,
                    "AWS_SECRET_ACCESS_KEY": SECRET,
                    "WEED_MASTER_VOLUME_GROWTH_COPY_1": "1",
                },
            )
        )
        for name, port in ports.items():  # SeaweedFS ignores TMPDIR for its sockets
            socket = Path(f"/tmp/seaweedfs-{name.replace('.port', '').replace('.', '-')}-{port}.sock")
            stack.callback(socket.unlink, missing_ok=True)
        stack.callback(process.kill)
        url = f"http://127.0.0.1:{ports['s3.port']}"

        def create_bucket() -> bool:
            with contextlib.suppress(OSError):
                return send(url, Request("PUT", "/tree", {}, {}))[0] == 200
            return False

        assert wait_until(create_bucket), "SeaweedFS did not start"
        yield url
