"""The users and the sessions of the row `sessions` of `bench/run fleet`. These shapes are assumptions, not a trace.

Each user has 493 adjacent keys, and the users' popularity follows Zipf's law. A session lasts ten minutes, and sends
three requests every 30 s. A fifth of the requests list 20 directories and read their abstracts. The others read a file.
"""

import itertools
import random

from fleet_storage import PREFIX

SESSION_S, TURN_INTERVAL_S, REQUESTS_PER_TURN, LS_SHARE = 600, 30, 3, 0.2
CONCURRENT_SESSIONS = 20  # which makes two requests a second
CATEGORIES = ("entities", "events", "preferences", "skills")
TOPICS = [f"t{number:02}" for number in range(20)]
SUMMARIES = (".abstract.md", ".overview.md")
PAGES = [f"p{number}.md" for number in range(4)]
FILES = [
    *(f"{category}/{topic}/{name}" for category in CATEGORIES for topic in TOPICS for name in PAGES),
    *("identity.md", "profile.md", "soul.md"),
]
DIRECTORIES = [
    "",
    *(f"{category}/" for category in CATEGORIES),
    *(f"{category}/{topic}/" for category in CATEGORIES for topic in TOPICS),
]
USER_KEYS = sorted([*FILES, *(directory + name for directory in DIRECTORIES for name in SUMMARIES)])

Call = tuple[str, str]  # a method of the module, and its path
Turn = list[list[Call]]  # the calls of each request


def user_key_at(number: int) -> str:
    user, index = divmod(number, len(USER_KEYS))
    return f"{PREFIX}/default/user/u{user:06}/{USER_KEYS[index]}"


def random_request(user: int) -> list[Call]:
    home = f"/local/default/user/u{user:06}"
    if random.random() >= LS_SHARE:
        return [("read", f"{home}/{random.choice(FILES)}")]
    category = f"{home}/{random.choice(CATEGORIES)}"
    return [("ls", category), *(("read", f"{category}/{topic}/.abstract.md") for topic in TOPICS)]


def plan_turns(keys: int, seconds: float) -> list[Turn]:
    """Returns the turns of all sessions in the order of time, at equal intervals. Each ended session is replaced."""
    count = keys // len(USER_KEYS)
    by_rank = random.sample(range(count), count)
    weights = list(itertools.accumulate(1 / rank for rank in range(1, count + 1)))
    turns_per_session = SESSION_S // TURN_INTERVAL_S
    users = random.choices(by_rank, cum_weights=weights, k=CONCURRENT_SESSIONS)
    turns = []
    for number in range(round(seconds / TURN_INTERVAL_S * CONCURRENT_SESSIONS)):
        interval, session = divmod(number, CONCURRENT_SESSIONS)
        if (interval + session) % turns_per_session == 0:  # the sessions end one after the other
            (users[session],) = random.choices(by_rank, cum_weights=weights)
        turns.append([random_request(users[session]) for _ in range(REQUESTS_PER_TURN)])
    return turns
