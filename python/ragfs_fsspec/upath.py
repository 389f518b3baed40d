"""The class of `upath.UPath("ragfs:///...")`. Without one, universal_pathlib warns that the protocol is untested."""

from upath import UPath


class RagfsPath(UPath):  # type: ignore[misc, unused-ignore]
    __slots__ = ()
