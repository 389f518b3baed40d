"""fsspec's own suite for implementations."""

import os

import fsspec
import pytest
from fsspec.tests import abstract


class Fixtures(abstract.AbstractFixtures):
    @pytest.fixture(scope="class")
    @classmethod
    def fs(cls, tmp_path_factory):
        return fsspec.filesystem("ragfs", root=os.environ["RAGFS_TEST_ROOT"] or tmp_path_factory.mktemp("tree"))

    @pytest.fixture
    def local_fs(self):
        """pytest warns about the form that this fixture has in the oldest fsspec."""
        return fsspec.filesystem("file", auto_mkdir=True)

    @pytest.fixture
    def fs_path(self):
        return "/suite"


class TestCopy(abstract.AbstractCopyTests, Fixtures):
    pass


class TestGet(abstract.AbstractGetTests, Fixtures):
    pass


class TestPut(abstract.AbstractPutTests, Fixtures):
    pass


class TestOpen(abstract.AbstractOpenTests, Fixtures):
    pass


class TestPipe(abstract.AbstractPipeTests, Fixtures):
    pass
