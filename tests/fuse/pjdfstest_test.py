"""pjdfstest checks the results of system calls against POSIX. Each expected failure has a reason."""

import re
import subprocess

import pytest

from harness.support import installed_tool

pytestmark = [pytest.mark.full, pytest.mark.cargo]

CONFIG = """
[features]
utimensat = {}
utime_now = {}
[settings]
naptime = %s
[dummy_auth]
entries = [["nobody", "nogroup"], ["daemon", "daemon"]]
"""
# Reason -> a pattern of the names of the cases that fail for it. All other cases must pass, or be skipped by pjdfstest.
EXPECTED_FAILURES = {
    "FIFOs, sockets and devices cannot be created.": (
        r"mk(fifo|nod)::.*|.*::(fifo|socket|block|char)|open::(fifo_nonblock_wronly|socket_error)"
    ),
    "Hard links cannot be created, and every link count is 1.": (
        r"link::.*|rename::(to_multiply_linked::regular|preserve_metadata::regular|updates_link_parent)"
        r"|unlink::(update_ctime_success|unchanged_ctime_failed)::regular"
    ),
    "Symbolic links cannot be created.": r".*(symlink|eloop).*|open::open_nofollow|chmod::change_perm::.*",
    "Owners are not stored.": r"(open|mkdir)::uid_gid_eq_euid_egid|chmod::clear_isgid_bit",
    "Access and change times are not stored.": (
        r"utimensat::(utime_omit|changes_timestamps::.*|y2038|subsecond)|chmod::update_ctime::.*"
    ),
    "The time of a directory does not follow its entries.": (
        r"(open|mkdir)::changed_time_fields_success|rmdir::changed_time_parent_success"
        r"|unlink::update_mtime_ctime_success_folder::regular"
    ),
    "A file gets its final time when close() uploads it.": r"ftruncate::unchanged_ctime_failed",
    "This test limits the file size. 2 GiB would exceed sql.max_file_bytes, and be slow on S3.": r"open::interact_2gb",
}
EXPECTED_S3_FAILURES = {
    "A key has at most 1,024 bytes, which is less than PATH_MAX.": r".*::enametoolong_path",
    "Modes are not stored.": r".*::(permission_bits_from_mode|etxtbsy)|ftruncate::affected_create_flags_only"
    r"|rename::write_access_required_subdir",
}


def test_pjdfstest(root, mount, tmp_path):
    for path in (tmp_path, tmp_path.parent):
        path.chmod(0o755)  # some cases run as other users
    is_s3 = root.startswith("s3:")
    (tmp_path / "pjdfstest.toml").write_text(CONFIG % (1.02 if is_s3 else 0.02))  # S3 has times in whole seconds
    mounted = mount(root, "--allow-other")
    command = [
        "env",
        "--ignore-signal=XFSZ",
        "prlimit",
        f"--fsize={1 << 30}",
        installed_tool("cargo/bin/pjdfstest"),
        "-c",
        tmp_path / "pjdfstest.toml",
        "-p",
        mounted.path,
    ]
    output = subprocess.run(
        command, env={"NO_COLOR": "1"}, cwd=tmp_path, stdout=subprocess.PIPE, text=True, timeout=1800, check=False
    ).stdout
    print(output)
    assert "Summary:" in output and mounted.process.poll() is None
    assert re.search(r"^\S+ +ok$", output, re.MULTILINE), "no case passed"
    failed = set(re.findall(r"^(\S+) +FAILED$", output, re.MULTILINE))
    unexplained = set(failed)
    for reason, pattern in {**EXPECTED_FAILURES, **(EXPECTED_S3_FAILURES if is_s3 else {})}.items():
        explained = {name for name in failed if re.fullmatch(pattern, name)}
        assert explained, f"no case fails any more for this reason: {reason}"
        unexplained -= explained
    assert not unexplained, " ".join(sorted(unexplained))
