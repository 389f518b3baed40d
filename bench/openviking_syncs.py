"""Counts the syncs that a request of `bench/run openviking` costs a server on a local disk. Needs strace."""

import re
import subprocess
import time

from openviking_rows import Row
from openviking_servers import BenchServer
from openviking_turns import BACKGROUND_S

SYNCS = ("fsync", "fdatasync", "syncfs", "sync", "sync_file_range", "msync")
REQUESTS = 20


def count_syncs(server: BenchServer, row: Row) -> float:
    """Returns the mean per request, of all the server's threads. No request is timed, because strace slows them."""
    trace = server.folder / "syncs"
    server.wait_for_queues()
    server.command("allow_strace")
    command = ["strace", "-f", f"--trace={','.join(SYNCS)}", f"--output={trace}", f"--attach={server.pid()}"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as strace:
        try:
            assert strace.stderr is not None
            line = strace.stderr.readline()  # strace prints it when it has attached to all threads
            assert " attached" in line, line
            for number in range(REQUESTS):
                row.request(server, row.target(number))
            time.sleep(BACKGROUND_S)
        finally:
            strace.terminate()
            strace.communicate()
    return len(re.findall(rf"^\d+ +({'|'.join(SYNCS)})\(", trace.read_text(), re.MULTILINE)) / REQUESTS
