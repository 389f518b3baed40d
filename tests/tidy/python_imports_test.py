"""The modules of the package ragfs_python import each other without a cycle, even for their types."""

import ast
import graphlib
from pathlib import Path

import source


def test_the_package_has_no_import_cycle():
    imports = {}
    for name in source.matching(".py"):
        if name.startswith("python/ragfs_python/"):
            nodes = [node for node in ast.walk(ast.parse(source.text(name))) if isinstance(node, ast.ImportFrom)]
            imports[Path(name).stem] = {node.module or item.name for node in nodes if node.level for item in node.names}
    order = list(graphlib.TopologicalSorter(imports).static_order())  # raises CycleError
    assert order.index("_snapshots") < order.index("_routes") < order.index("_client")
