"""Checks that writes after close() are visible to all readers, although the Redis cache was closed cleanly.

Argument: a directory. Prints "done".
"""

import subprocess
import sys
from pathlib import Path

from harness.redis_server import RedisServer
from upstream_bugs_redis import READ_SCRIPT, Fixture

root = Path(sys.argv[1])


def read_in_new_process() -> str:
    result = subprocess.run([sys.executable, "-c", READ_SCRIPT, str(root)], capture_output=True, text=True, check=False)
    return result.stdout.strip() or result.stderr.strip().splitlines()[-1]


with RedisServer() as server:
    s = Fixture(root, server)
    s.client.write("/local/d/f", b"v1")
    s.expect_content(b"v1")
    s.client.close()
    s.client.write("/local/d/f", b"v2")
    s.expect_content(b"v2")
    s.second.close()
    gets_before = server.calls("get")
    assert read_in_new_process() == "b'v2' b'v2'"
    assert server.calls("get") > gets_before, "the new process did not use Redis"
    s = Fixture(root, server)
    s.expect_content(b"v2")
    s.client.close()
    s.second.close()
    s.client.write("/local/d/f", b"v3")
    assert read_in_new_process() == "b'v3' b'v3'"
    s.second.mv("/local/d", "/local/e")
    (root / "d").mkdir()
    assert "NotFound" in read_in_new_process()
print("done")
