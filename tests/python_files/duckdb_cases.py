"""DuckDB's threads share file objects without a lock, and get right sums. These cases also run with DuckDB 1.4."""

import sys
from concurrent.futures import ThreadPoolExecutor

import duckdb
import pytest
from case_fixtures import fs, root  # noqa: F401 (fixtures)

ROWS = 1_000_000
# The hashes do not compress, so that a database has many blocks.
TABLE = f"select range as a, hash(range) as b, hash(-range) as c from range({ROWS})"
SUMS = "select sum(a), sum(b % 1000), sum(c % 1000) from {}"


@pytest.fixture(autouse=True)
def frequent_thread_switches():
    previous = sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    yield
    sys.setswitchinterval(previous)


def connect(fs):
    database = duckdb.connect(config={"threads": 8, "enable_external_file_cache": False})
    database.register_filesystem(fs)
    return database


def test_a_parquet_file(fs):
    with connect(fs) as database:
        database.sql(f"copy ({TABLE}) to 'ragfs:///t.parquet' (compression uncompressed, row_group_size 20000)")
        sums = {database.sql(SUMS.format("'ragfs:///t.parquet'")).fetchall()[0] for _ in range(5)}
        assert sums == set(database.sql(SUMS.format(f"({TABLE})")).fetchall())


def test_an_attached_database_with_two_queries_at_once(fs, root):
    with duckdb.connect(f"{root}/t.db") as original:
        original.sql(f"create table t as {TABLE}")
        expected = original.sql(SUMS.format("t")).fetchall()
    for _ in range(5):
        with connect(fs) as database, ThreadPoolExecutor(2) as pool:
            database.sql("attach 'ragfs://t.db' as stored (read_only)")
            cursors = [database.cursor(), database.cursor()]
            assert (
                list(pool.map(lambda cursor: cursor.sql(SUMS.format("stored.t")).fetchall(), cursors)) == [expected] * 2
            )
