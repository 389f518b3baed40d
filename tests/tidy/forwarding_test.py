"""FileSystemWrapper and its unit test cover every virtual method of FileSystem."""

import re

import source


def methods(name: str, pattern: str) -> set[str]:
    return set(re.findall(pattern, source.code(name)))


def test_wrapper_forwards_every_virtual_method():
    virtual = methods("include/ragfs/file_system.h", r"\bvirtual [^;(~]*?(\w+)\(")
    assert "read" in virtual
    override = r"(\w+)\([^;()]*\)\s*(?:const\s+)?override"
    assert methods("ragfs/fs/file_system_wrapper.h", override) == virtual
    assert methods("ragfs/fs/file_system_wrapper_test.cc", override) == virtual
    assert methods("ragfs/fs/file_system_wrapper_test.cc", r"\b(?:fs|wrapper)\.(\w+)\(") == virtual
