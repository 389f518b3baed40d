"""Repeats a call for snapshots after a broken connection to the object store, which the lender does not.

MinIO resets a connection after it has rejected the PUT of an object that exists, and the lender then reuses it.
Objects are named by their content, so writing one again is safe. An error of a ref is never repeated.
Thread safety: everything may be used from any thread.
"""

from collections.abc import Callable
from typing import Any, TypeVar

from ._lender import LenderClient

_ATTEMPTS = 8
_Result = TypeVar("_Result")


def with_retries(call: Callable[[], _Result]) -> _Result:
    for _ in range(_ATTEMPTS - 1):
        try:
            return call()
        except RuntimeError as error:
            if not (str(error).startswith("object store error") and "DispatchFailure" in str(error)):
                raise
    return call()


class RetryingClient(LenderClient):
    def call(self, name: str, /, *args: Any, **kwargs: Any) -> Any:
        once = super().call
        # A restore that has moved the branch would do nothing the next time, so its caller checks that first.
        if name == "git_restore" and not kwargs.get("dry_run"):
            return once(name, *args, **kwargs)
        return with_retries(lambda: once(name, *args, **kwargs))
