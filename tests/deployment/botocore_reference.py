"""Prints the access key that botocore selects, or null, for each environment in the JSON list on standard input."""

import json
import os
import sys

import botocore.session


def access_key(environment: dict) -> str | None:
    os.environ.clear()
    os.environ.update(environment)
    try:
        return botocore.session.Session().get_credentials().get_frozen_credentials().access_key
    except Exception as error:  # botocore has no common class for these
        print(repr(error), file=sys.stderr)
        return None


print(json.dumps([access_key(environment) for environment in json.load(sys.stdin)]))
