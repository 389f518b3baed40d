"""Runs calls on ragfs_python in a sandbox, and prints the results.

Argument: JSON with the restrictions of sandbox.py and the constructor's keyword arguments. Standard input and output
are JSON lists of [method, arguments...] and of results. Large file contents are represented by their size.
"""

import json
import sys

from harness import sandbox, stand_in


def invoke(client, method: str, *arguments):
    if method == "write":
        data = arguments[1]
        arguments = (arguments[0], b"x" * data if isinstance(data, int) else data.encode(), *arguments[2:])
    try:
        value = getattr(client, method)(*arguments)
    except Exception as error:  # an exception is a result too
        return {"error": type(error).__name__, "message": str(error)}
    if isinstance(value, bytes):
        return value.decode() if len(value) < 1000 else len(value)
    return value


def main() -> None:
    restrictions, options = json.loads(sys.argv[1])
    calls = json.load(sys.stdin)
    sandbox.restrict([text for text in restrictions if text != "nobody"])
    stand_in.install()
    import ragfs_python

    sandbox.restrict([text for text in restrictions if text == "nobody"])  # who may be unable to read the module
    client = ragfs_python.RAGFSBindingClient(**options)
    print(json.dumps([invoke(client, *call) for call in calls], default=str))


main()
