"""The oracle accepts every legal history and rejects each kind of stale read."""

from harness.history import ABSENT, ACKNOWLEDGED, BEGIN, LIST, PRESENT, READ, stale_reads


def write(value: int, start: int, end: int | None = None) -> list[tuple]:
    return [(BEGIN, 0, value, start, 0)] + ([(ACKNOWLEDGED, 0, value, start, end)] if end else [])


def is_stale(writes: list[tuple], value: int, start: int, kind: int = READ) -> bool:
    return bool(stale_reads([lambda: writes, lambda: [(kind, 0, value, start, start + 1)]]))


def test_oracle():
    in_order = write(1, 10, 20) + write(2, 30, 40)
    assert [is_stale(in_order, 1, start) for start in (5, 15, 35, 41)] == [True, False, False, True]
    assert [is_stale(in_order, 2, start) for start in (25, 35, 99)] == [True, False, False]
    assert [is_stale(in_order, ABSENT, start) for start in (5, 15, 21)] == [False, False, True]
    assert is_stale(in_order, 3, 50), "a value that nobody wrote"

    concurrent = write(1, 10, 40) + write(2, 20, 30)
    assert not is_stale(concurrent, 1, 99) and not is_stale(concurrent, 2, 99)

    unacknowledged = write(1, 10, 20) + write(2, 30)
    assert not is_stale(unacknowledged, 1, 99) and not is_stale(unacknowledged + write(3, 50, 60), 2, 99)
    assert is_stale(unacknowledged + write(3, 50, 60), 1, 99)

    removed = write(1, 10, 20) + write(ABSENT, 30, 40) + write(2, 50, 60)
    assert [is_stale(removed, PRESENT, start, LIST) for start in (5, 25, 45, 55)] == [True, False, True, False]
    assert [is_stale(removed, ABSENT, start, LIST) for start in (25, 45, 61)] == [True, False, True]
