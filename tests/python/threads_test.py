"""Runs threads.py (64 threads and an event loop) against a ThreadSanitizer build of the module."""

import sys

import pytest

from harness.support import FULL, ROOT, run, stress_seed
from harness.workers import EMBEDDED, SCRIPTS, worker_env

SECONDS = 60 if FULL else 20
# glibc frees the thread-local storage of an exited thread when it reuses the stack. It synchronizes with the exit
# through the kernel, which ThreadSanitizer cannot see.
SUPPRESSIONS = "race:_dl_deallocate_tls\n"


@pytest.mark.full
@pytest.mark.tsan
def test_threads_under_tsan(tmp_path):
    run([ROOT / "scripts" / "build.sh", "tsan", "ragfs_python"], timeout=None)
    library = run(["g++", "-print-file-name=libtsan.so"]).strip()
    (tmp_path / "root").mkdir()
    (tmp_path / "suppressions").write_text(SUPPRESSIONS)
    options = f"exitcode=66 second_deadlock_stack=1 suppressions={tmp_path}/suppressions"
    # The interpreter is not instrumented, so the sanitizer's runtime must be preloaded.
    command = [
        "setarch",
        "-R",
        "env",
        f"LD_PRELOAD={library}",
        sys.executable,
        SCRIPTS / "threads.py",
        tmp_path / "root",
        str(SECONDS),
        str(stress_seed(1)),
    ]
    env = {**worker_env(ROOT / "build" / "tsan" / "python", EMBEDDED), "TSAN_OPTIONS": options}
    assert run(command, env=env, timeout=600).strip() == "done"
