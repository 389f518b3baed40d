"""The data that any release has stored opens with the current build. samples/README.md lists the samples."""

import re
from pathlib import Path

import pytest

from harness.support import run
from sample_kinds import KINDS, LATER
from sample_outline import outline
from sample_site import SAMPLES, Redis, Site

ARCHIVES = sorted(SAMPLES.glob("*/*.tar.xz"), key=lambda file: [int(part) for part in file.parent.name.split(".")])


def kind_of(archive: Path) -> str:
    return archive.name.removesuffix(".tar.xz")


def case(archive: Path):
    needs_installed_server = KINDS[kind_of(archive)].server not in (None, Redis)
    needs_openviking = kind_of(archive).endswith("snapshots")
    marks = [pytest.mark.integration] if needs_installed_server or needs_openviking else []
    return pytest.param(archive, id=f"{kind_of(archive)}-{archive.parent.name}", marks=marks)


NEWEST = {kind_of(archive): archive for archive in ARCHIVES}


@pytest.mark.parametrize("archive", map(case, ARCHIVES))
def test_opens(archive):
    kind = KINDS[kind_of(archive)]
    with Site(kind.server) as site:
        site.unpack(archive)
        kind.check(site)


@pytest.mark.parametrize("archive", map(case, NEWEST.values()))
def test_writes_the_same_encoding(archive, tmp_path):
    """If you change an encoding on purpose, add a sample of the next release, and keep all older samples."""
    kind = KINDS[kind_of(archive)]
    run(["tar", "-xJf", archive], cwd=tmp_path)
    with Site(kind.server) as site:
        kind.write(site)
        site.pack()
        assert outline(site.folder) == outline(tmp_path) != set()


def test_a_new_primary_takes_over_a_backup_of_the_first_format():
    kind = KINDS["encrypted_backup"]
    with Site(kind.server) as site:
        site.unpack(SAMPLES / "0.3.0/encrypted_backup.tar.xz")
        assert (site.folder / "backup/.ragfs-mirror.owned").read_bytes().startswith(b"ragfs-mirror 1 ")
        successor = kind.agfs(site, kind.restored(site))
        assert "another primary" in site.ragfs(successor, "backup", "verify", "--repair", code=1).stderr
        site.ragfs(successor, "backup", "take-over")
        site.store(successor, LATER)
        kind.assert_restores(site, kind.files | LATER)
        assert "another primary" in kind.repair(site, code=1)


# Before release 0.2.0, two encodings differed from those of its samples. These tests edit a sample accordingly.


@pytest.mark.integration
def test_mariadb_with_the_narrow_column_of_a3f469dd():
    """The column was too narrow for the epoch record, which did not exist yet."""
    kind = KINDS["mariadb"]
    with Site(kind.server) as site:
        site.unpack(SAMPLES / "0.2.0/mariadb.tar.xz")
        site.server.load(b"DELETE FROM file_tree WHERE one = 2; ALTER TABLE file_tree MODIFY id VARBINARY(64) NOT NULL")
        kind.check(site)


@pytest.mark.integration
def test_interrupted_move_with_the_markers_of_725f0fd7():
    """A marker held only a newline."""
    kind = KINDS["s3_interrupted_moves"]
    with Site(kind.server) as site:
        site.unpack(SAMPLES / "0.2.0/s3_interrupted_moves.tar.xz")
        markers = [key for key in site.server.objects() if re.match(r"moves/started/.*/\.ragfs-s3-move-", key)]
        assert len(markers) == 2
        for key in markers:
            site.server.put(key, b"\n")
        kind.check(site)


def test_the_list_of_samples_is_complete():
    """Fails if a sample is deleted, or has no record of its origin."""
    commands = re.findall(
        r"^write (\S+) [0-9a-f]{8} (.*)", (SAMPLES / "README.md").read_text().replace("\\\n", ""), re.M
    )
    listed = {(version, kind) for version, kinds in commands for kind in kinds.split()}
    assert listed == {(archive.parent.name, kind_of(archive)) for archive in ARCHIVES}
    assert NEWEST.keys() == KINDS.keys()
