"""An agent's turn as OpenViking's own plugins send it, and the user for whom they send it.

A turn is a recall, for which the user waits, and then a batch with the user's message and the model's answer. Each
request checks its result, because OpenViking answers a recall with status 200 even if it could not read the session.
"""

import contextlib
import itertools
from collections.abc import Iterator
from typing import Any

from harness.openviking_environment import EXTENSION, RELEASE
from harness.openviking_server import Api, Server

ROOT_KEY = "root-key"
API_KEYS = {"root_api_key": ROOT_KEY}  # in the section `server` of ov.conf
ACCOUNT, USER, FIRST_SESSION = "team", "ada", "first-session"
PAUSE_S = 30  # a model's answer, or the user's next question
ARCHIVES, DEDUP_TURNS = 2, 5
CATEGORIES = ("events", "entities", "preferences", "experiences")
# Each topic has a memory of each category. Each turn has the next topic, because a recall omits its recent results.
TOPICS = (
    "postgres schema migration rollback",
    "docker image layer registry",
    "python typing annotation checker",
    "release changelog version tag",
    "kernel scheduler latency tracing",
    "browser stylesheet layout font",
    "invoice currency rounding ledger",
    "password rotation vault audit",
)
SKILLS = TOPICS[:5]
# The plugins send these by default. Earlier releases reject the second setting.
RECALL = {"mode": "context", "purpose": "coding", "dedup_turns": DEDUP_TURNS, "score_threshold": 0.35} | (
    {"events_time_decay_protection": "30d"} if RELEASE >= (0, 6, 0) else {}
)


class User(Api):
    """A client with an API key. The server must have API_KEYS."""

    def __init__(self, server: Api, key: str) -> None:
        super().__init__(server.port, {"Authorization": f"Bearer {key}"})

    def wait_for_queues(self) -> None:
        """Uses the root key, because for a user 0.6.0 waits only for that account's tasks, in steps of 5 s."""
        Api.wait_for_queues(User(self, ROOT_KEY))


def create_account(server: Api, account: str = ACCOUNT) -> User:
    """Returns the account's first user."""
    created = User(server, ROOT_KEY).call("POST", "admin/accounts", {"account_id": account, "admin_user_id": USER})
    return User(server, created["user_key"])


def add_memories_and_skills(api: Api) -> None:
    """Returns when the user of `api` has 32 memories and five skills, and a search finds them."""
    for category in CATEGORIES:
        folder = f"viking://~/memories/{category}"
        memories = [
            {"uri": f"{folder}/{topic.split()[0]}.md", "content": f"{topic}.\n" * 12, "mode": "create"}
            for topic in TOPICS
        ]
        api.call("POST", "content/write", {**memories[0], "wait": True})  # a batch needs an existing directory
        api.call("POST", "content/batch-write", {"root_uri": folder, "operations": memories[1:]})
    for topic in SKILLS:
        skill = {"name": topic.split()[0], "description": topic, "content": f"# Steps\n\n{topic}.\n"}
        api.call("POST", "skills", {"data": skill, "wait": True})
    api.wait_for_queues()


class Conversation:
    """One session of the user of `api`. Only one thread at a time may use it."""

    def __init__(self, api: Api, session: str, first_topic: int = 0) -> None:
        self.api, self.session = api, session
        self._topics = itertools.islice(itertools.cycle(TOPICS), first_topic, None)
        self._topic = TOPICS[0]

    def prepare(self, archives: int = ARCHIVES) -> None:
        """Creates the session with its archives, and with two messages that are not archived."""
        for _ in range(archives):
            self.batch()
            self.api.wait_for_task(self.api.call("POST", f"sessions/{self.session}/commit", {})["task_id"])
        self.api.wait_for_queues()
        self.batch()

    def next_recall(self) -> tuple[str, dict[str, Any]]:
        """The path and body of a recall on the next topic."""
        self._topic = next(self._topics)
        return "search/search", {**RECALL, "query": f"{self._topic}?", "session_id": self.session}

    def next_batch(self) -> tuple[str, dict[str, Any]]:
        texts = {"user": f"{self._topic}?", "assistant": f"These are my notes on {self._topic}.\n" * 8}
        messages = [{"role": role, "parts": [{"type": "text", "text": text}]} for role, text in texts.items()]
        return f"sessions/{self.session}/messages/batch", {"messages": messages}

    @staticmethod
    def is_complete_recall(result: dict[str, Any]) -> bool:
        """Whether the recall has read the session, found memories and skills, and written its log."""
        stats = result["stats"]
        has_found = all(stats["searched"][kind] for kind in (*CATEGORIES, "skills")) and "retrieval_errors" not in stats
        return has_found and stats["query_expansion"] != "off" and stats["dedup"]["status"] in ("new", "ok")

    @staticmethod
    def is_complete_batch(result: dict[str, Any]) -> bool:
        return bool(result["added"] == 2)

    def recall(self) -> None:
        result = self.api.call("POST", *self.next_recall())
        assert self.is_complete_recall(result), result

    def batch(self) -> None:
        result = self.api.call("POST", *self.next_batch())
        assert self.is_complete_batch(result), result

    def context(self) -> None:
        assert self.api.call("GET", f"sessions/{self.session}/context")["messages"]

    def turn(self) -> None:
        self.recall()
        self.batch()


@contextlib.contextmanager
def without_upstreams_lock_files(server: Server) -> Iterator[None]:
    """Runs the block with locks in memory if the server has upstream's module and its lock files on S3.

    With those lock files, 0.6.0 can cache the absence of an archive's directory although it exists. It then fails each
    commit of that session with "failed to create lock dir".
    """
    settings = server.settings
    agfs = settings["storage"].get("agfs", {})
    has_lock_files = agfs.get("pathlock", {}).get("provider", "filesystem") == "filesystem"
    if server.environment.module.match(EXTENSION) or agfs.get("backend") != "s3" or not has_lock_files:
        yield
        return

    def restart(storage: dict[str, Any]) -> None:
        server.stop()
        server.settings = settings | {"storage": storage}
        server.start()

    restart(settings["storage"] | {"agfs": agfs | {"pathlock": {"provider": "memory"}}})
    yield
    restart(settings["storage"])


def prepare_user(server: Server, api: Api) -> Conversation:
    """Gives the new user of `api` the memories, the skills and a session, which then takes one turn."""
    conversation = Conversation(api, FIRST_SESSION)
    with without_upstreams_lock_files(server):
        add_memories_and_skills(api)
        conversation.prepare()
    conversation.turn()
    return conversation
