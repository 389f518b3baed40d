"""Databases with the names and places of OpenViking's SQLite stores. Each has one table of names."""

import contextlib
import sqlite3
from pathlib import Path

ACCOUNTS, WATCHES, COMPILE = "_system/accounts.db", "_system/watch/watch.db", "compile_store/compile.db"
DATABASES = (ACCOUNTS, WATCHES, COMPILE)
META_STORE = {"provider": "sqlite", "params": {"encryption_key": "a" * 43 + "="}}


def change(file: Path, add: str | None = None, remove: str | None = None) -> None:
    """Creates the database if it is missing. As in OpenViking, only that of the watches has no write-ahead log."""
    file.parent.mkdir(parents=True, exist_ok=True)
    with contextlib.closing(sqlite3.connect(file, timeout=60)) as database:
        if file.name != "watch.db":
            database.execute("PRAGMA journal_mode = WAL")
        database.execute("BEGIN IMMEDIATE")
        database.execute("CREATE TABLE IF NOT EXISTS names (name TEXT PRIMARY KEY)")
        database.execute("INSERT INTO names SELECT ?1 WHERE ?1 IS NOT NULL", [add])
        database.execute("DELETE FROM names WHERE name = ?", [remove])
        database.commit()


def names_in(file: Path) -> set[str]:
    with contextlib.closing(sqlite3.connect(f"{file.as_uri()}?mode=rw", uri=True, timeout=60)) as database:
        return {name for (name,) in database.execute("SELECT name FROM names")}
