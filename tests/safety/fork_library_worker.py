"""Loads libragfs_openviking.so and forks. Arguments: the library, its parameters, and "shared" or "private"."""

import ctypes
import os
import signal
import sys
from ctypes import (CFUNCTYPE, POINTER, Structure, byref, c_char_p, c_int32, c_int64, c_size_t, c_uint8, c_uint32,
                    c_void_p)

from support import wait_until

UNAVAILABLE = 3


class Slice(Structure):
    _fields_ = [("data", c_char_p), ("size", c_size_t)]


class Buffer(Structure):
    _fields_ = [("data", c_void_p), ("size", c_size_t), ("present", c_uint8)]


class SetOptions(Structure):
    _fields_ = [("expiration_ms", c_int64), ("condition", c_uint32), ("keep_ttl", c_uint8)]


class Host(Structure):
    _fields_ = [("abi_version", c_uint32), ("struct_size", c_size_t), ("alloc", c_void_p), ("dealloc", c_void_p)]


class Api(Structure):
    _fields_ = [("abi_version", c_uint32), ("struct_size", c_size_t),
                ("create", CFUNCTYPE(c_int32, c_void_p, Slice, c_void_p, c_void_p)),
                ("ping", CFUNCTYPE(c_int32, c_void_p, c_void_p)),
                ("close", CFUNCTYPE(c_int32, c_void_p, c_void_p)),
                ("get", CFUNCTYPE(c_int32, c_void_p, Slice, c_void_p, c_void_p)),
                ("set", CFUNCTYPE(c_int32, c_void_p, Slice, Slice, SetOptions, c_void_p, c_void_p))]


def text(value: bytes) -> Slice:
    return Slice(value, len(value))


def put(key: bytes) -> int:
    assert wait_until(lambda: api.ping(provider, byref(Buffer())) == 0)
    return api.set(provider, text(key), text(key * 100), SetOptions(-1, 0, 0), byref(c_uint8()), byref(Buffer()))


def check(key: bytes) -> None:
    for _ in range(100):
        value = Buffer()
        assert api.get(provider, text(key), byref(value), byref(Buffer())) == 0
        assert ctypes.string_at(value.data, value.size) == key * 100


library, libc = ctypes.CDLL(sys.argv[1]), ctypes.CDLL(None)
library.openviking_cache_provider_v1.restype = POINTER(Api)
api = library.openviking_cache_provider_v1().contents
host = Host(1, ctypes.sizeof(Host), ctypes.cast(libc.malloc, c_void_p), ctypes.cast(libc.free, c_void_p))
provider = c_void_p()
assert api.create(byref(host), text(sys.argv[2].encode()), byref(provider), byref(Buffer())) == 0
assert put(b"parent") == 0

children = []
for number in range(3):
    if pid := os.fork():
        children.append(pid)
        continue
    signal.alarm(60)
    if number > 0 and sys.argv[3] == "shared":
        assert put(b"%d" % number) == 0
        check(b"%d" % number)
    elif number > 0:
        assert api.get(provider, text(b"parent"), byref(Buffer()), byref(Buffer())) == UNAVAILABLE
    sys.exit(api.close(provider, byref(Buffer())))
check(b"parent")
assert [os.waitpid(pid, 0)[1] for pid in children] == [0] * 3
check(b"parent")
assert api.close(provider, byref(Buffer())) == 0
print("done")
