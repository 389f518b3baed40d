"""The fsspec file system for the protocol `ragfs` (docs/reference/python.md).

The wheel registers the protocol through an entry point, so programs need not import this package.
"""

import fsspec

from ragfs_fsspec._file_system import RagfsFileSystem

__all__ = ["RagfsFileSystem"]

# For installations without the wheel's metadata, such as that of `cmake --install`.
fsspec.register_implementation("ragfs", RagfsFileSystem, clobber=True)
