"""In a very large bucket, the requests of a call depend on its result, and not on the size of the tree."""

import contextlib
import json
import random
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.nodes import UNLOCKED, Node, new_s3_tree, wait_for
from harness.redis_server import RedisServer
from harness.s3_servers import put
from harness.served_prefix import call, prefix_mount, serve
from harness.support import FULL, stress_seed
from harness.synthetic_s3 import GENERATED, Request, SyntheticS3

pytestmark = pytest.mark.integration

# Only the calls themselves send requests, however long a test takes.
QUIET = {"prefetch": {"enabled": False}, "scan_requests_per_minute": 0, "operation_timeout_ms": 10_000}
SESSIONS = 50_000 if FULL else 3000


def users_bucket() -> SyntheticS3:
    """400 users with 600 directories of four files."""
    return SyntheticS3(400 * 2400, lambda n: f"p/users/u{n // 2400:03}/d{n // 4 % 600:03}/f{n % 4}.md")


def sessions_bucket(sessions: int = SESSIONS) -> SyntheticS3:
    return SyntheticS3(sessions, lambda n: f"p/sessions/s{n:05}/chat.md")


def node(s3: SyntheticS3, cache: dict | None = None, **settings) -> Node:
    plugin, parameters = new_s3_tree(s3.endpoint)
    return Node((plugin, {**parameters, "prefix": "p"}), cache={**QUIET, **(cache or {})}, **settings)


@contextlib.contextmanager
def at_most(count: int, s3: SyntheticS3):
    first = len(s3.requests)
    yield
    sent = [f"{request.method} {request.key}" for request in s3.requests[first:] if not request.is_epoch]
    assert len(sent) <= count, sent[:30]


def tree(client: Node, path: str, nodes: int | None = None, **options) -> list[str]:
    entries = client.call("with_keywords", "tree_directory", {"path": path, "node_limit": nodes, **options})
    return [entry["rel_path"] for entry in entries]


def glob_page(client: Node, path: str, pattern: str, size: int | None, token: str | None = None):
    page = client.call("glob_directory", path, pattern, False, size, None, token)
    return [entry["rel_path"] for entry in page["entries"]], page["next_token"]


def is_later_page(request: Request) -> bool:
    return (request.method, request.key) == ("LIST", "p/sessions/") and request.is_continuation


@pytest.mark.parametrize("cache", ["on", pytest.param("off", marks=pytest.mark.full)])
def test_a_limit_bounds_the_requests(cache):
    users = "/local/users"
    cases = [  # the call, the last of its results, and its requests
        (lambda: tree(client, "/local", 10), "users/u000/d001/f1.md", 4),
        (lambda: tree(client, users, 10, offset=5, directories_only=True), "u000/d013", 3),
        (lambda: tree(client, users, 3, sort_by="mtime"), "u000/d000/f0.md", 3),
        (lambda: tree(client, users, 3, sort_by="name", sort_order="desc"), "u399/d599/f3.md", 5),
        (lambda: tree(client, "/local", level_limit=2, directories_only=True), "users/u399", 3),
        (lambda: glob_page(client, users, "**/*.md", 100)[0], "u000/d024/f3.md", 3),
        (lambda: glob_page(client, users, "u200/d300/*", None)[0], "u200/d300/f3.md", 5),
        (lambda: glob_page(client, users, "u1[01]?/d599", None)[0], "u119/d599", 29),
        (
            lambda: [m["file"] for m in client.call("grep", users, "words", True, False, False, 1)["matches"]],
            "u000/d000/f0.md",
            22,
        ),
        (lambda: tree(client, f"{users}/u007"), "d599/f3.md", 4),
    ]
    with users_bucket() as s3:
        for run, last, requests in cases:
            with node(s3, RAGFS_CACHE=cache) as client:
                with at_most(requests, s3):
                    assert run()[-1] == last
                if cache == "on":
                    with at_most(0, s3):
                        assert run()[-1] == last


@pytest.mark.parametrize(
    "levels, nodes, requests", [(1, 10, 32), (2, 10, 30), (3, 10, 12), (3, 100, 115), (4, 10, 20), (4, 100, 215)]
)
def test_limits_bound_the_requests_for_abstracts(levels, nodes, requests):
    """Prefetching is on. Only the directories of the third level have abstracts."""
    defaults = {"prefetch": {}}
    with SyntheticS3(500_000, lambda n: f"p/r{n // 1000:03}/s{n // 40 % 25:02}/d{n % 40:02}/.abstract.md") as s3:
        with node(s3, defaults) as client, at_most(6 + 2 * nodes, s3):
            expected = tree(client, "/local", nodes, level_limit=levels)
        with node(s3, defaults) as client, at_most(requests, s3):
            entries = client.call("list_with_abstracts", "/local", levels, nodes)
        assert [entry["rel_path"] for entry in entries] == expected


def test_a_later_page_of_a_glob_skips_the_earlier_directories():
    with users_bucket() as s3, node(s3, RAGFS_CACHE="off") as client:
        found, token = [], None
        for _ in range(8):
            with at_most(7, s3):
                page, token = glob_page(client, "/local/users", "**/f1.md", 280, token)
            found += page
        assert found == [f"u{n // 600:03}/d{n % 600:03}/f1.md" for n in range(8 * 280)]


def test_the_limits_of_the_server_bound_the_requests():
    with users_bucket() as s3, serve(prefix_mount(s3.endpoint), **QUIET) as server:
        for route, query in (("tree", "&node_limit=10"), ("glob", "/users/u100&pattern=**/*.md&page_size=100")):
            with at_most(4, s3):
                assert json.loads(call(server, route, query))["truncated"]


def test_a_page_from_the_middle_of_a_real_store_omits_nothing(minio):
    """The order of these names differs between keys, paths and listings. Two of them are escaped."""
    names = ["a", "a-b", "a.b", "a0", "B", "b", "b c", "b@c", "c?", "é"]
    storage, generator = new_s3_tree(minio), random.Random(stress_seed(1))
    files = {f"{name}/{generator.choice(names)}/f" for name in names * 2}
    with Node(storage, cache=QUIET, options=UNLOCKED) as client:
        for name in generator.sample(names, 5):
            client.call("mkdir", f"/local/{name}")
        for file in files:
            client.call("write", f"/local/{file}", b"x")
    for first in range(0, len(names) - 1, 1 if FULL else 3):
        with Node(storage, cache=QUIET) as client:
            for name in ["", *sorted(names)[:first]]:  # the walk starts its page after the cached directories
                client.names(f"/local/{name}")
            assert set(glob_page(client, "/local", "*/*/f", None)[0]) == files


@pytest.mark.parametrize("provider", ["embedded", "redis"])
def test_changes_inside_a_session_keep_the_listing_of_all_sessions(stack, provider):
    s3, cache = stack.enter_context(sessions_bucket()), {}
    if provider == "redis":
        cache = {"provider": "redis", "redis": {"endpoints": [stack.enter_context(RedisServer()).url]}}
    writer, reader = stack.enter_context(node(s3, cache)), stack.enter_context(node(s3, cache))
    inside = "/local/sessions/s00007"
    changes = [
        ("write", f"{inside}/a", b"x"),
        ("mkdir", f"{inside}/d"),
        ("mv", f"{inside}/a", f"{inside}/d/b"),
        ("rm", f"{inside}/d", True),
    ]
    # The first listing is kept although a write overlaps it.
    s3.holds, first = is_later_page, len(s3.requests)
    listing = stack.enter_context(ThreadPoolExecutor()).submit(reader.names, "/local/sessions")
    wait_for(lambda: any(map(is_later_page, s3.requests[first:])), lambda: "no listing")
    writer.call(*changes[0])
    s3.holds = lambda _: False
    sessions = listing.result()
    assert len(sessions) == SESSIONS
    for changer in (writer, reader):
        for change in changes:
            changer.call(*change)
            with at_most(2, s3):  # a stat of the session
                assert reader.names("/local/sessions") == sessions
            # With a log in Redis, the commit may have reached the reader only after that stat.
            with at_most(2 if provider == "redis" else 0, s3):
                assert tree(reader, "/local/sessions", 1) == ["s00000"]
    writer.call("rm", f"{inside}/chat.md")
    assert reader.names("/local/sessions") == sessions - {"s00007"}
    writer.call(*changes[0])
    assert reader.names("/local/sessions") == sessions


def test_a_retried_put_leaves_the_listings_above_its_directory_cached():
    with sessions_bucket(10) as s3, node(s3) as writer, node(s3) as reader:
        attempts = []

        def is_first_put(request: Request) -> bool:
            if request.method == "PUT" and request.key.endswith("/retried"):
                attempts.append(request)
            if attempts == [request]:  # a time in the next second would prove that the write was applied
                s3.store(request.key, b"x", age_s=60)
            return attempts == [request]

        s3.loses_reply = is_first_put
        writer.call("write", "/local/sessions/s00007/retried", b"x")
        assert len(attempts) == 3  # this store keeps no write ID, so the retry fails its condition
        for client in (reader, writer):
            expected = client.names("/local"), client.names("/local/sessions")
            with at_most(0, s3):
                assert (client.names("/local"), client.names("/local/sessions")) == expected
        # The first attempt may still bring a removed directory back.
        writer.call("rm", "/local/sessions/s00007", True)
        assert "s00007" not in reader.names("/local/sessions")
        put(f"{s3.endpoint}/tree/{attempts[0].key}", b"x")
        assert "s00007" in reader.names("/local/sessions")


@pytest.mark.parametrize("options", [{}, UNLOCKED], ids=["lock_files", "unlocked"])
def test_listings_are_correct_after_random_concurrent_changes(stack, options):
    s3, generator = stack.enter_context(sessions_bucket(520)), random.Random(stress_seed(1))
    *nodes, uncached = (
        stack.enter_context(node(s3, options=options, RAGFS_CACHE=cache)) for cache in ("on", "on", "off")
    )
    directories = ["/local", "/local/sessions", "/local/sessions/a", "/local/sessions/b", "/local/sessions/a/a"]

    def random_change() -> tuple:
        path, other = (
            "/".join(["/local/sessions", *generator.choices("aab", k=generator.choice([1, 2, 3, 3]))]) for _ in range(2)
        )
        return generator.choice(
            [
                ("write", path, b"x" * generator.randint(1, 9)),
                ("write", f"{path}/f", b"x"),
                ("mkdir", path),
                ("rm", path),
                ("rm", path, True),
                ("mv", path, other),
            ]
        )

    def attempt(client: Node, *arguments):
        try:
            return client.call(*arguments)
        except RuntimeError as error:
            return str(error).split(":")[1]

    def listing(client: Node, directory: str):
        entries = attempt(client, "ls", directory)
        return entries if isinstance(entries, str) else [(e["name"], e["isDir"], e["size"]) for e in entries]

    def change_and_list(client: Node, change: tuple, directory: str) -> None:
        attempt(client, *change)
        listing(client, directory)  # may overlap the other node's change

    pool, seen = stack.enter_context(ThreadPoolExecutor()), set()
    for _ in range(1500 if FULL else 30):
        changes = [random_change() for _ in nodes]
        list(pool.map(change_and_list, nodes, changes, generator.choices(directories, k=2)))
        for directory in generator.sample(directories, 3):
            expected = listing(uncached, directory)
            seen.add(str(expected))
            assert [listing(client, directory) for client in nodes] == [expected] * 2, (directory, changes)
    assert len(seen) > len(directories), "too few changes succeeded"


def test_rechecked_listings_are_correct_after_generated_changes(stack):
    """Sessions appear and vanish with their files. In the second half, the replies to some PUTs are lost."""
    s3, generator = stack.enter_context(sessions_bucket(1100)), random.Random(stress_seed(1))
    writer, reader = (stack.enter_context(node(s3, options=UNLOCKED)) for _ in range(2))
    uncached = stack.enter_context(node(s3, RAGFS_CACHE="off"))
    files, losses, rechecks, rounds = set(), [], 0, 600 if FULL else 40
    s3.loses_reply = lambda request: bool(request.method == "PUT" and not request.is_epoch and losses and losses.pop())
    for number in range(rounds):
        for _ in range(generator.randint(1, 2)):
            file = f"{generator.choice('ab')}/{generator.choice(['f', 'd/f'])}"
            if file in files:
                writer.call("rm", f"/local/sessions/{file}")
            else:
                losses[:] = [number > rounds // 2 and generator.random() < 0.2]
                writer.call("write", f"/local/sessions/{file}", b"x")
            files ^= {file}
        expected = uncached.names("/local/sessions")
        first = len(s3.requests)
        assert reader.names("/local/sessions") == expected, number
        rechecks += not any(map(is_later_page, s3.requests[first:]))
    assert 0 < rechecks < rounds


def test_stats_use_a_rechecked_parent_at_once():
    with sessions_bucket(900) as s3, node(s3, options=UNLOCKED) as writer, node(s3, options=UNLOCKED) as reader:
        writer.call("write", "/local/sessions/s00007/first", b"x")
        reader.call("stat", "/local/sessions/s00100")  # fetches the parent, and postpones its next fetch
        writer.call("write", "/local/sessions/s00007/second", b"x")
        with at_most(0, s3):
            for number in range(101, 105):
                assert reader.call("stat", f"/local/sessions/s{number:05}")["isDir"]


def test_a_stat_waits_for_no_more_than_the_first_page_of_its_parent():
    with sessions_bucket() as s3, serve(prefix_mount(s3.endpoint), **QUIET) as server, ThreadPoolExecutor() as pool:
        s3.holds = is_later_page
        listing = pool.submit(call, server, "directories", "/sessions")
        wait_for(lambda: any(map(s3.holds, s3.requests)), lambda: "no second page")
        for number in range(20):
            call(server, "stat", f"/sessions/s{number:05}")
            call(server, "files", f"/sessions/missing{number}", status=404)
        assert not listing.done()
        s3.holds = lambda _: False
        assert len(json.loads(listing.result())["files"]) == SESSIONS


def test_readers_share_the_check_that_a_slow_mount_has_postponed():
    with sessions_bucket(1) as s3, ThreadPoolExecutor(16) as pool:
        s3.holds = lambda request: request.key == "p/backend_meta.json"
        with serve(prefix_mount(s3.endpoint), **QUIET) as server, at_most(4, s3):
            reads = [pool.submit(call, server, "files", "/sessions/s00000/chat.md") for _ in range(12)]
            wait_for(lambda: server.metric("ragfs_http_workers_busy") >= len(reads), server.stderr)
            s3.holds = lambda _: False
            assert {read.result() for read in reads} == {GENERATED.data}


def test_cached_metadata_needs_no_worker():
    calls = [
        ("stat", "/sessions/s00000", 200),
        ("stat", "/sessions/s00000/chat.md", 200),
        ("list", "/sessions", 200),
        ("directories", "/sessions&page_size=3", 200),
        ("abstracts", "/sessions/s00004", 200),
        ("abstracts", "/sessions&levels=2&node_limit=12", 200),
        ("tree", "/sessions&node_limit=16", 200),
        ("tree", "&level_limit=2", 200),
        *((route, f"/sessions/s0000{n}/none", 404) for n, route in enumerate(["stat", "directories", "files"], 1)),
    ]
    with sessions_bucket(30) as s3, serve(prefix_mount(s3.endpoint), **QUIET) as server, ThreadPoolExecutor(20) as pool:

        def replies() -> list[bytes]:
            return [call(server, route, path, status=status) for route, path, status in calls]

        put(f"{s3.endpoint}/tree/p/sessions/s00005/.abstract.md", b"summary")
        expected = replies()
        assert any(b"summary" in reply for reply in expected)
        s3.holds = lambda request: request.key.endswith("/chat.md")
        misses = [pool.submit(call, server, "files", f"/sessions/s{n:05}/chat.md") for n in range(10, 30)]
        wait_for(lambda: sum(map(s3.holds, s3.requests)) >= 16, lambda: "some workers are idle")
        assert replies() == expected
        assert not any(miss.done() for miss in misses)
        s3.holds = lambda _: False
        assert {miss.result() for miss in misses} == {GENERATED.data}
