"""Shortens the start of OpenViking in tests, which start its server dozens of times. Python imports this file first."""

import gc
import sys
import types


def _not_available(*_arguments, **_options):
    raise RuntimeError("this test has no LiteLLM; give its models the provider openai, or set RAGFS_TEST_FULL=1")


# OpenViking always imports LiteLLM, which takes a quarter of its start. The fake models do not use that library.
for _name in ("litellm", "litellm.types", "litellm.types.utils"):
    sys.modules[_name] = types.ModuleType(_name)
vars(sys.modules["litellm"]).update(completion=_not_available, acompletion=_not_available)
vars(sys.modules["litellm.types.utils"]).update(all_litellm_params=[])

# With the default of 700, the garbage collector scans the growing set of modules again and again.
gc.set_threshold(100_000)
