"""Runs calls on ragfs_python (upstream's or ours) and prints the results.

Argument: the constructor's keyword arguments as JSON. Standard input: a JSON list of [method, arguments...]. A string
that starts with "b:" stands for bytes in latin-1. ["until", value, method, arguments...] repeats a call until it
returns the value or times out. Standard output: a JSON list of the results; an exception is {"error": class, "message":
text}.
"""

import json
import sys
import time

from harness import stand_in

stand_in.install()
import ragfs_python  # noqa: E402

TIMEOUT_S = 40


def decode_argument(value):
    return value[2:].encode("latin-1") if isinstance(value, str) and value.startswith("b:") else value


def invoke(client, method: str, *arguments):
    if method == "until":
        end = time.monotonic() + TIMEOUT_S
        while (value := invoke(client, *arguments[1:])) != arguments[0] and time.monotonic() < end:
            time.sleep(0.02)
        return value
    try:
        value = getattr(client, method)(*map(decode_argument, arguments))
    except Exception as error:  # an exception is a result too
        return {"error": type(error).__name__, "message": str(error)}
    return "b:" + value.decode("latin-1") if isinstance(value, bytes) else value


def main() -> None:
    client = ragfs_python.RAGFSBindingClient(**json.loads(sys.argv[1]))
    print(json.dumps([invoke(client, *call) for call in json.load(sys.stdin)]))


main()
