"""Tests the order of puts and background erases in the Mooncake host. Needs no store."""

import runpy
import threading
import time

from harness.support import ROOT, wait_until

Expiry = runpy.run_path(ROOT / "plugins/mooncake/mooncake_adapter.py")["Expiry"]


def expired(remove, *keys):
    expiry = Expiry(remove)
    for key in keys:
        expiry.track(key, 1)
    assert wait_until(lambda: time.monotonic() > max(expiry.expires.values()))
    return expiry


def test_a_put_in_progress_is_not_erased():
    removed = []
    expiry = expired(removed.extend, "rewritten", "old")
    expiry.cancel(["rewritten"], time.monotonic() + 60)
    expiry.erase_expired()
    assert removed == ["old"]


def test_a_put_waits_for_a_running_erase_of_its_key():
    events = []

    def put(key):
        expiry.cancel([key], time.monotonic() + 60)
        events.append(f"put {key}")

    writer = threading.Thread(target=put, args=["old"])

    def remove(keys):
        put("other")
        writer.start()
        writer.join(0.1)
        events.append(f"erase {keys[0]}")

    expiry = expired(remove, "old")
    expiry.erase_expired()
    writer.join()
    assert events == ["put other", "erase old", "put old"]
