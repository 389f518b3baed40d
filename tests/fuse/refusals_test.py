"""Invariant: if the store refuses uploads, each way to overwrite a file that fails on s3fs also fails on our mount."""

import contextlib
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from harness.fuse_mount import TIMEOUT_S, detach, mounts_at
from harness.s3_servers import KEY, SECRET
from harness.support import ServerProcess

pytestmark = pytest.mark.integration


def python(script: str) -> str:
    return shlex.join(
        [sys.executable, "-Sc", f"import os, shutil, subprocess, sys; f, source = sys.argv[1:]; {script}"]
    )


# $0 is the file, and $1 a file on a disk.
REPORTED = [
    "cat $1 > $0",
    "cat $1 > $0 2>&1",
    "cp $1 $0",
    "dd if=$1 of=$0",
    "tee $0 < $1",
    "sort -o $0 $1",
    "tar cf $0 $1",
    "gzip < $1 > $0",
    "sed -n p $1 > $0",
    "timeout 100 cat $1 > $0",
    f"timeout 100 {python('print(1)')} $0 $1 > $0",
    "{ echo x; cat $1; } > $0",
    "{ cat $1; cat $1; } > $0",
    "{ echo x; cat $1; } | cat > $0",
    "(echo x; cat $1) > $0",
    "for i in 1 2; do echo x; cat $1; done > $0",
    "exec > $0; echo x; cat $1",
    "exec 3> $0; echo x >&3; cat $1 >&3",
    *(
        f"{python(script)} $0 $1"
        for script in (
            "file = open(f, 'w'); file.write('x'); file.close()",
            "shutil.copyfile(source, f)",
            "subprocess.run(['cat', source], stdout=open(f, 'w'), check=True)",
            "file = open(f, 'wb', 0); file.write(b'x'); subprocess.run(['cat', source], stdout=file, check=True)",
            "file = open(f, 'w'); subprocess.run(['sh', '-c', 'echo x'], stdout=file); file.close()",
        )
    ),
]
# No writer looks at the result of its close.
IGNORED = ["echo x > $0", "{ echo x; echo y; } > $0", "sh -c 'echo x' > $0", f"{python('print(1)')} $0 $1 > $0"]


def successes(directory: Path, s3, scripts: list[str]) -> set[tuple[str, str]]:
    cases = [(shell, script) for shell in ("dash", "bash") for script in scripts]
    for number in range(len(cases)):
        (directory / str(number)).write_text("old")

    def succeeds(number: int, shell: str, script: str) -> bool:
        command = [shell, "-ec", script, directory / str(number), __file__]
        return subprocess.run(command, capture_output=True, timeout=TIMEOUT_S, check=False).returncode == 0

    # Otherwise s3fs would fail at each open(), because it stores the truncated file at once.
    with s3.failing("deny", only_puts=True, spares_empty=True):
        return {case for number, case in enumerate(cases) if succeeds(number, *case)}


def test_commands_report_a_refused_upload(s3, s3_root, mount):
    assert not successes(mount(s3_root, env=s3.env).path, s3, REPORTED)


@pytest.mark.full
def test_no_command_reports_more_on_s3fs(s3, s3_root, mount, tmp_path):
    (peer := tmp_path / "s3fs").mkdir()
    command = ["env", f"AWSACCESSKEYID={KEY}", f"AWSSECRETACCESSKEY={SECRET}", "s3fs", "tree", peer, "-f"]
    command += ["-o", f"url={s3.url},use_path_request_style,logfile=/dev/null"]
    with contextlib.ExitStack() as stack:
        stack.callback(detach, peer)
        stack.enter_context(ServerProcess(command, lambda: mounts_at(peer), signal.SIGTERM))
        hidden_by_s3fs = successes(peer, s3, REPORTED + IGNORED)
    hidden = successes(mount(s3_root, env=s3.env).path, s3, REPORTED + IGNORED)
    print(f"hidden errors: {len(hidden)}; on s3fs: {len(hidden_by_s3fs)}")
    assert hidden and hidden <= hidden_by_s3fs
