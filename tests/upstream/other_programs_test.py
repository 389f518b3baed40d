"""With content_revalidate_ms, the real openviking-server sees what an S3 client has changed over a minute ago."""

import threading
import time

import pytest

from harness.config import HITS
from harness.fake_models import FakeModels
from harness.openviking_environment import Environment
from harness.openviking_server import Server, s3_storage
from harness.s3_deployed import objects_below, put_objects, send
from harness.s3_proxy import Request, S3Proxy
from harness.s3_servers import KEY, SECRET

pytestmark = [pytest.mark.integration, pytest.mark.slow]

PAUSE_S = 65
HOLD_S = 10  # far longer than a call that does not wait
KEYS, URIS = "p/default/resources", "viking://resources"
# Each case has its own directory, so that no call renews the entries of another case.
FILES = ("overwritten/a.md", "deleted/a.md", "deleted/b.md", "added/a.md", "uploaded/a.md", "kept/bare/a.md")


def test_the_first_answer_after_a_minute_is_right_and_unchanged_files_do_not_wait(minio, tmp_path):
    released, held = threading.Event(), []
    released.set()

    def hold_kept_directory(request, forward):
        is_needed = "/kept" in request.path or "/kept" in request.query.get("prefix", "")
        if is_needed and not released.is_set():
            held.append(request)
            released.wait(HOLD_S)
        return forward(request)

    def read(path: str) -> str:
        return server.call("GET", "content/read", uri=f"{URIS}/{path}")

    def names(path: str) -> list[str]:
        return sorted(node["uri"].rpartition("/")[2] for node in server.call("GET", "fs/ls", uri=f"{URIS}/{path}"))

    def use_kept_directory() -> None:
        assert names("kept") == ["bare"]  # also looks for the missing abstract of `bare`
        assert read("kept/bare/a.md") == "old"

    environment = Environment(tmp_path / "venv")
    environment.install()
    put_objects(minio, {f"{KEYS}/{path}": "old" for path in FILES})
    with FakeModels() as models, S3Proxy(minio, hold_kept_directory) as proxy:
        settings = {**models.settings(), "storage": s3_storage(proxy.url, KEY, SECRET, prefix="p")}
        with Server(environment, tmp_path / "server", settings, {"python": HITS}) as server:
            server.start()
            for path in FILES:
                assert path.rpartition("/")[2] in names(path.rpartition("/")[0]) and read(path) == "old"
            use_kept_directory()

            put_objects(
                minio, {f"{KEYS}/{path}": "new" for path in ("overwritten/a.md", "added/b.md", "uploaded/b.md")}
            )
            assert send(minio, Request("DELETE", f"/tree/{KEYS}/deleted/a.md", {}, {}))[0] == 204
            time.sleep(PAUSE_S)

            released.clear()
            start_s = time.monotonic()
            use_kept_directory()
            assert time.monotonic() - start_s < HOLD_S, held
            released.set()

            assert read("overwritten/a.md") == "new"
            assert server.request("GET", "content/read", uri=f"{URIS}/deleted/a.md")[0] == 404
            assert names("deleted") == ["b.md"]
            assert names("added") == ["a.md", "b.md"]
            server.call("DELETE", "fs", uri=f"{URIS}/uploaded/b.md")
            assert "b.md" not in objects_below(minio, f"{KEYS}/uploaded/")
