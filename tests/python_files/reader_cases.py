"""A reader has one position, and returns what a local file would, whichever threads call it."""

import functools
import io
import operator
import random
import sys
from concurrent.futures import ThreadPoolExecutor

import numpy
import pytest
from case_fixtures import fs, root  # noqa: F401 (fixtures)


def read_into(file, size: int) -> bytes:
    buffer = bytearray(size)
    return bytes(buffer[: file.readinto(buffer)])


@pytest.mark.parametrize("size", [0, 50, 3000])
def test_threads_that_take_turns_see_a_local_file(fs, root, size):
    chance = random.Random(size)
    fs.pipe("/a", bytes(chance.choices(b"abcdefghijklmnopqrstuvwxyz" * 4 + b"\n", k=size)))
    calls = (
        lambda file, number: file.seek(number * size // 250),
        lambda file, number: file.seek(number % 9, io.SEEK_CUR),
        lambda file, number: file.seek(-min(number, size), io.SEEK_END),
        lambda file, number: file.read(number),
        lambda file, number: file.read(number % 5 - 1),
        lambda file, number: file.readline(number),
        lambda file, _: file.readline(),
        lambda file, _: file.peek(1)[:1],
        lambda file, _: file.read1(1),
        lambda file, _: file.tell(),
        read_into,
    )
    with (
        fs.open("/a", block_size=64) as ours,
        open(f"{root}/a", "rb") as local,
        ThreadPoolExecutor(1) as first,
        ThreadPoolExecutor(1) as second,
        ThreadPoolExecutor(1) as third,
    ):
        for _ in range(1000):
            thread, call, number = chance.choice((first, second, third)), chance.choice(calls), chance.randrange(300)
            assert thread.submit(call, ours, number).result() == call(local, number)


@pytest.mark.parametrize("method", ["read", "readinto"])
def test_no_python_code_runs_between_a_seek_and_the_start_of_its_read(fs, method):
    """Python switches threads only in Python code. The profiler stands for a thread that seeks at each such chance."""
    data, buffer = bytes(range(200)), bytearray(4)
    fs.pipe("/a", data)
    with fs.open("/a", block_size=16) as file:
        argument = 4 if method == "read" else buffer
        steps = [functools.partial(file.seek, 100), functools.partial(getattr(file, method), argument)]
        sys.setprofile(lambda _frame, event, _argument: event == "call" and file.seek(0))
        try:
            _, result = list(map(operator.call, steps))
        finally:
            sys.setprofile(None)
        assert (result if method == "read" else buffer) == data[100:104] and file.tell() == 0


@pytest.mark.parametrize("read", [lambda file: file.read(6), lambda file: file.readline()])
def test_threads_that_read_at_once_get_each_record_once(fs, read):
    records = [b"%05d\n" % number for number in range(3000)]
    fs.pipe("/a", b"".join(records))
    with fs.open("/a", block_size=100) as file, ThreadPoolExecutor(4) as pool:
        shares = pool.map(lambda _: list(iter(lambda: read(file), b"")), range(4))
        assert sorted(record for share in shares for record in share) == records


def test_arguments_and_errors_are_those_of_a_local_file(fs):
    fs.pipe("/a", bytes(range(20)))
    with fs.open("/a") as file:
        array = numpy.zeros((2, 2), "u2")
        assert file.seek(numpy.int64(4)) == 4 and file.readinto(array) == 8 and array.tobytes() == bytes(range(4, 12))
        for call in (lambda: file.seek(1.5), lambda: file.read("1"), lambda: file.readinto(b"constant")):
            with pytest.raises((TypeError, BufferError)):
                call()
        for arguments in ((0, 7), (sys.maxsize, io.SEEK_CUR)):
            with pytest.raises(OSError):
                file.seek(*arguments)
        assert file.read(None) == bytes(range(12, 20))
    for call in (file.read, file.tell, file.readline, file.peek, lambda: file.seek(0), lambda: read_into(file, 1)):
        with pytest.raises(ValueError, match="closed file"):
            call()
