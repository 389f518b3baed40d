"""Checks that the `log` section of the first client determines the module's log.

Argument: a directory. Prints "done". RAGFS_CONFIG must set the threshold for slow operations to one millisecond.
"""

import os
import sys
from pathlib import Path

from harness import stand_in
from harness.config import write_config

stand_in.install()
import ragfs_python  # noqa: E402

root = Path(sys.argv[1])
log = root / "logs" / "openviking.log"
LARGE_DATA = b"x" * (32 << 20)


def client_with(**section):
    return ragfs_python.RAGFSBindingClient(config={"service_name": "t", "log": section})


def expect_error(kind: type, text: str, **section) -> None:
    try:
        client_with(**section)
    except kind as error:
        assert text in str(error), error
        return
    sys.exit(f"{section}: accepted")


ragfs_python.reopen_tracing_file()  # no log is configured yet
expect_error(RuntimeError, "unsupported Rust tracing level: LOUD", level="loud", output="stderr")
expect_error(TypeError, "cannot be cast as 'str'", level=5)
expect_error(RuntimeError, "failed to open Rust tracing log file: ", level="INFO", output="/proc/none/x.log")

# A log file in RAGFS_CONFIG takes precedence.
write_config(root / "own.yaml", {"log": {"file": f"{root}/own.log"}})
child = os.fork()
if child == 0:
    os.environ["RAGFS_CONFIG"] = str(root / "own.yaml")
    client_with(level="INFO", output=str(root / "given.log"))
    os._exit(0 if (root / "own.log").exists() and not (root / "given.log").exists() else 1)
assert os.waitpid(child, 0)[1] == 0

client = client_with(level="WARNING", output=str(log))
client_with(level="loud", output=str(root / "second.log"))  # a later client's section is ignored
assert not (root / "second.log").exists()
(root / "files").mkdir()
client.mount("localfs", "/local", {"local_dir": str(root / "files")})
client.write("/local/one", LARGE_DATA)
assert "warn action=slow_operation operation=write path=/local/one " in log.read_text(), log.read_text()

os.rename(log, root / "rotated")
ragfs_python.reopen_tracing_file()
before = (root / "rotated").read_text()
client.write("/local/two", LARGE_DATA)
assert "path=/local/two " in log.read_text() and "/local/one" not in log.read_text(), log.read_text()
assert (root / "rotated").read_text() == before

# If reopening fails, the old file stays in use.
os.rename(log, root / "rotated")
log.mkdir()
try:
    ragfs_python.reopen_tracing_file()
    sys.exit("a directory was opened")
except RuntimeError as error:
    assert "Is a directory" in str(error), error
client.write("/local/three", LARGE_DATA)
assert "path=/local/three " in (root / "rotated").read_text()
print("done")
