"""The file methods raise their errors without a C++ exception. Each error must still behave like any other."""

import gc
import inspect
import sys
import weakref

from harness import stand_in

stand_in.install()
import ragfs_python  # noqa: E402

pyagfs = sys.modules["openviking.pyagfs"]
client = ragfs_python.RAGFSBindingClient()
client.mount("localfs", "/local", {"local_dir": sys.argv[1]})
MISSING = "/local/d/Time Out 503.md"


def error_of(call, *arguments, **keywords) -> Exception:
    try:
        result = call(*arguments, **keywords)
    except Exception as error:  # the exception is the result
        return error
    raise AssertionError(f"{call.__name__} returned {result!r}")


client.mkdir("/local/d")
assert client.ls("/local/d") == []  # the cached listing lets the variants for event loops fail too
for name in "read cat stat ls tree_directory rm _try_read _try_stat _try_ls _try_tree_directory".split():
    method = getattr(client, name)
    assert method.__name__ == name and "path" in inspect.signature(method).parameters
    try:
        raise KeyError("outer")
    except KeyError as outer:
        error = error_of(method, path=MISSING)
        assert error.__context__ is outer, name
    assert type(error) is pyagfs.AGFSNotFoundError and error.__traceback__ is not None, (name, error)
    assert "Time-Out 503_.md" in str(error), error  # or OpenViking would take it for a passing failure
    reference = weakref.ref(error)
    del error
    gc.collect()
    assert reference() is None, f"{name} leaks its exception"
    assert type(error_of(method, 1)) is TypeError

# A batch returns the exceptions of its items.
assert [type(item) for item in client.read_many([MISSING])] == [pyagfs.AGFSNotFoundError]

# As in upstream, the class is looked up for each error.
pyagfs.AGFSNotFoundError = type("Replaced", (Exception,), {})
assert type(error_of(client.read, MISSING)) is pyagfs.AGFSNotFoundError
pyagfs.AGFSNotFoundError = str
assert type(error_of(client.read, MISSING)) is TypeError
print("done")
