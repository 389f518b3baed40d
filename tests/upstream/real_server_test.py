"""Drives the real openviking-server on our module, and then on upstream's module with the same data."""

import re
import time

import pytest

from harness.fake_models import FakeModels
from harness.lender_calls import LenderCalls
from harness.openviking_environment import Environment
from harness.openviking_guide import GUIDE, PAGES, file_with, files_below
from harness.openviking_server import TIMEOUT_S, Api, Server, s3_storage
from harness.s3_servers import KEY, SECRET
from harness.workers import EMBEDDED, NO_CACHE

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.wheel]

LOCK_EXPIRE_S = 30  # OpenViking's default
LATE = "viking://resources/late"
LATE_PAGES = {"otter.md": "# Otter\n\nThe otter cracks shells.\n", "seal.md": "# Seal\n\nThe seal dives under ice.\n"}


def check_tree(api: Api, uri: str, files: dict[str, str]) -> None:
    """The tree holds exactly `files` and has a summary. Text search and vector search find each file."""
    assert files_below(api, uri) == files
    assert "generated summary" in api.call("GET", "content/abstract", uri=uri)
    for file, text in files.items():
        sentence = text.strip().splitlines()[-1]
        matches = api.call("POST", "search/grep", {"uri": uri, "pattern": sentence})["matches"]
        assert [match["uri"] for match in matches] == [file]
        found = api.call("POST", "search/find", {"target_uri": uri, "query": sentence, "limit": 20})["resources"]
        assert {result["uri"] for result in found if result["level"] == 2} <= set(files)
        assert found[0]["uri"] == file


def imported_files(api: Api, uri: str, pages: dict[str, str]) -> dict[str, str]:
    files = files_below(api, uri)
    assert sorted(map(str.strip, files.values())) == sorted(map(str.strip, pages.values()))
    check_tree(api, uri, files)
    return files


def import_with_slow_model(api: Api, models: FakeModels) -> dict[str, str]:
    """The import holds its lock while it waits for the model, for longer than an unrenewed lock lasts."""
    with models.stalled() as waiting:
        task = api.start_import(PAGES, GUIDE)
        assert waiting.wait(TIMEOUT_S)
        time.sleep(LOCK_EXPIRE_S + 5)
        status, body = api.request("DELETE", "fs", uri=GUIDE, recursive="true")
        assert status == 409, body
    api.wait_for_task(task)
    api.wait_for_queues()
    return imported_files(api, GUIDE, PAGES)


def add_messages(api: Api, *texts: str) -> None:
    for text in texts:
        api.call("POST", "sessions/chat/messages", {"role": "user", "content": text})


def check_session(api: Api, archived: list[str], current: list[str]) -> None:
    def texts(path: str) -> list[str]:
        return [message["parts"][0]["text"] for message in api.call("GET", path)["messages"]]

    assert [session["session_id"] for session in api.call("GET", "sessions")] == ["chat"]
    assert texts("sessions/chat/archives/archive_001") == archived
    assert texts("sessions/chat/context") == current


def use_session(api: Api) -> None:
    api.call("POST", "sessions", {"session_id": "chat"})
    add_messages(api, "one", "two")
    api.wait_for_task(api.call("POST", "sessions/chat/commit", {})["task_id"])
    add_messages(api, "three")
    check_session(api, ["one", "two"], ["three"])


def edit(api: Api, files: dict[str, str]) -> dict[str, str]:
    """Replaces one file, deletes one and creates one. Returns the new files."""
    replaced, deleted, created = file_with(files, "heron"), file_with(files, "swift"), f"{GUIDE}/owl.md"
    edited = {**files, replaced: "The heron has moved to the coast.", created: "The owl hunts at night."}
    for uri, mode in ((replaced, "replace"), (created, "create")):
        api.call("POST", "content/write", {"uri": uri, "content": edited[uri], "mode": mode, "wait": True})
    api.call("DELETE", "fs", uri=deleted)
    del edited[deleted]
    api.wait_for_queues()
    check_tree(api, GUIDE, edited)
    return edited


def snapshot(api: Api, message: str) -> str:
    return api.call("POST", "snapshot/commit", {"message": message})["commit_oid"]


def restore(api: Api, commit: str, files: dict[str, str]) -> str:
    """Restores the guide, which must then hold `files`. Returns the new commit."""
    result = api.call("POST", "snapshot/restore", {"project_dir": GUIDE, "source_commit": commit})
    api.wait_for_task(result["task_id"])
    api.wait_for_queues()
    check_tree(api, GUIDE, files)
    return result["new_commit_oid"]


def history(api: Api) -> list[str]:
    return [commit["oid"] for commit in api.call("GET", "snapshot/log")]


def kill_during_import(server: Server, models: FakeModels) -> dict[str, str]:
    """The restarted server finishes the import, although the killed one left its lock behind."""
    with models.stalled() as waiting:
        task = server.start_import(LATE_PAGES, LATE)
        assert waiting.wait(TIMEOUT_S)
        add_messages(server, "four")
        server.kill()
    server.start()
    server.wait_for_task(task)
    server.wait_for_queues()
    files = imported_files(server, LATE, LATE_PAGES)
    uri = file_with(files, "otter")
    files[uri] = "The otter is no longer locked."
    server.call("POST", "content/write", {"uri": uri, "content": files[uri], "wait": True})
    return files


def check_log(server: Server, announcements: list[str], after_kill: bool = False) -> None:
    """The log has exactly these start-up lines of our module, and no errors."""
    assert re.findall(r'module=ragfs-python/[\d.]+ ([^"\n]*)', server.log()) == announcements
    assert re.findall(r".*\bERROR\b.*", server.log()) == []
    # Until the lock of a killed server expires, OpenViking logs each attempt to take it as a warning with a traceback.
    exceptions = set(re.findall(r"^(?:\w+\.)*(\w+(?:Error|Exception))\b", server.log(), re.MULTILINE))
    assert exceptions <= ({"LockAcquisitionError"} if after_kill else set())


@pytest.mark.parametrize("cache", [pytest.param("uncached", marks=pytest.mark.full), "cached"])
@pytest.mark.parametrize("backend", ["localfs", "s3fs"])
def test_server_life_cycle(backend, cache, tmp_path, request):
    storage = s3_storage(request.getfixturevalue("minio"), KEY, SECRET) if backend == "s3fs" else {}
    mode = "provider=embedded consistency=host" if cache == "cached" else "provider=none consistency=uncached"
    announcement = f"mount=/local backend={backend} {mode}"
    environment = Environment(tmp_path / "venv")
    environment.install_wheel()
    # The server on S3 takes the routes that every OpenViking since 0.5.3 has.
    lender = LenderCalls(environment, *(("queues", "hooks") if backend == "s3fs" else ()))
    with (
        FakeModels() as models,
        Server(
            environment,
            tmp_path / "server",
            {**models.settings(), "storage": storage},
            ragfs_config=EMBEDDED if cache == "cached" else NO_CACHE,
            **lender.variables,
        ) as server,
    ):
        server.start()
        server.wait_for_queues()
        original = import_with_slow_model(server, models)
        use_session(server)

        first = snapshot(server, "imported")
        edited = edit(server, original)
        second = snapshot(server, "edited")
        diff = server.call("GET", "snapshot/diff", path=file_with(edited, "heron"), to=second, **{"from": first})
        assert "\n+The heron has moved to the coast.\n" in diff["diff_text"]
        commits = [restore(server, first, original), second, first]
        check_log(server, [announcement])

        late = kill_during_import(server, models)

        def check_everything():
            check_tree(server, GUIDE, original)
            check_tree(server, LATE, late)
            check_session(server, ["one", "two"], ["three", "four"])
            assert history(server) == commits

        check_everything()
        server.stop()
        check_log(server, [announcement], after_kill=True)
        lender.check()

        environment.uninstall()
        if backend == "s3fs":
            server.settings["git"] = {"s3": {"endpoint": request.getfixturevalue("minio_for_upstream")}}
        server.start()
        check_everything()
        restore(server, second, edited)
        server.stop()
        check_log(server, [])
