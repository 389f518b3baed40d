"""Every feature of the README keeps an end-to-end test in CI, whichever cases move to the level full."""

import re

import pytest

import run_ctest
from harness.support import BUILD

pytestmark = pytest.mark.integration

# A pattern for each feature. It must match "NAME LABEL..." of a test that CI runs.
FEATURES = {
    "./run": r"run\.run\.serves_a_directory",
    "./run on S3": r"run\.run\.shows_the_requests_saved_on_s3",
    **{
        f"./run --demo {name}": rf"run\.demos\.demo\.{name}"
        for name in ("openviking", "redis", "mooncake", "yuanrong", "fence")
    },
    "the README's examples": r"docs\.examples\.page\.README",
    "the installed program": r"packaging\.install\.installed_build_works",
    "the server's image": r"containers\.server_image\.",
    "the command line": r"command_line\.",
    "the C++ library": r"packaging\.embedding\.examples_work",
    "the web console": r"console\.console\.",
    "fsspec on S3": r"python_files\.fsspec\.on_s3\.abstract",
    "HTTP, in the release build": r"http\.api\..*\.release ",
    "installing and uninstalling the wheel": r"python\.wheel\.wheel_replaces.* wheel",
    "installing and upgrading with uv": r"packaging\.uv\.upgrade_keeps.* wheel",
    "OpenViking on a local disk": r"upstream\.real_server\..*localfs.* wheel",
    "several OpenViking servers": r"upstream\.several_servers\.",
    "OpenViking on S3": r"upstream\.real_server\..*s3fs.* wheel",
    "S3 over TLS": r"deployment\.s3_tls\.backend_contract",
    "borrowing from OpenViking's module": r"python\.borrowing\.",
    "inline hits": r"upstream\.inline_hits\..* wheel",
    "a mount of S3, in the release build": r"fuse\.semantics\..*\.s3\.release ",
    "a mount under faults, in the release build": r"fuse\.failures\..*\.release ",
    "git on a mount": r"fuse\.programs\.git",
    "two mounts": r"fuse\.two_mounts\.",
    "a backup in S3": r"mirror\.convergence\..*local-(encrypted_)?s3",
    "a backup of S3": r"mirror\.convergence\..*s3-(encrypted_)?local",
    "restoring from a backup": r"mirror\.drills\.large_loss",
    "a rolling upgrade": r"procedures\.upgrade_period\.each_change_is_seen",
    "network volumes": r"storage_matrix\.volumes\.nfs",
    "OpenViking's backups": r"procedures\.new_machine\.",
    "PostgreSQL and MariaDB on several hosts": r"multi_writer\.several_hosts\.databases",
    "Redis on several hosts": r"multi_writer\.several_hosts\.fill_of_one_host.*redis",
    "Mooncake on several hosts": r"multi_writer\.several_hosts\.fill_of_one_host.*mooncake",
    "openYuanrong on several hosts": r"multi_writer\.several_hosts\.fill_of_one_host.*yuanrong",
    "several processes on one host": r"multi_writer\.one_host\.",
    "outside changes of a directory": r"multi_writer\.outside_changes\.editors_and_git",
    "outside changes of S3 and SQL": r"multi_writer\.outside_changes\.changes_in_s3_and_sql",
    "edits beside another program": r"upstream\.outside_edits\.edit_keeps",
    "outside changes under OpenViking": r"upstream\.other_programs\.",
    "exclusive mounts": r"multi_writer\.exclusive\.an_outside_change",
    "shared: true": r"recovery\.Settings/TwoProcesses\..*_shared",
    "a failover of the cache": r"redis\.Near\w*/RedisCoherence\.Failover",
    "hits after a pause": r"operations\.scans\..*only_hits_after_a_pause",
    "hits after a restart": r"operations\.scans\.a_new_process_confirms",
    "the fence of a cache disk": r"http\.disk_admin\.failed_disk_is_replaced",
    "the fence of Mooncake's disk": r"mooncake_fence\.MooncakeDiskServer\.",
}


def test_every_feature_has_a_test_in_ci():
    stages = run_ctest.QUICK + run_ctest.INTEGRATION
    labels = tuple(label for stage in stages if stage.preset == "debug" for label in stage.labels)
    tests = [" ".join([test["name"], *test["labels"]]) for test in run_ctest.select_tests(BUILD, labels, [])]
    untested = [feature for feature, pattern in FEATURES.items() if not any(re.match(pattern, test) for test in tests)]
    assert not untested
