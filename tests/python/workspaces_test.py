"""Mount parameters and the workspaces of older OpenViking releases behave as in upstream's module."""

import json

import pytest

from harness import upstream
from harness.s3_servers import KEY, SECRET
from harness.workers import OURS, run_script


@pytest.fixture(params=["ours", pytest.param("upstream", marks=pytest.mark.integration)])
def module(request):
    return OURS if request.param == "ours" else upstream.directory()


def bucket(endpoint):
    return json.dumps({"bucket": "tree", "endpoint": endpoint, "access_key_id": KEY, "secret_access_key": SECRET})


@pytest.mark.parametrize("name", ["encrypted_without_guard", "encrypted_lock_file", "old_queue", "cache_parameters"])
def test_local_workspace(name, module):
    run_script("workspaces_worker.py", name, module=module)


def test_a_long_ttl_of_listings_does_not_keep_file_contents(module):
    run_script("workspaces_worker.py", "long_listing_ttl", module=module)


@pytest.mark.integration
def test_s3_parameters(minio, module):
    run_script("workspaces_worker.py", "s3_parameters", bucket(minio), module=module)


@pytest.mark.integration
def test_a_prefix_with_a_leading_slash_names_the_same_keys(moto, upstream_module):
    for step, module in enumerate((upstream_module, OURS, upstream_module)):
        run_script("workspaces_worker.py", "leading_slash", bucket(moto), str(step), module=module)
