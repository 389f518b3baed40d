"""The real openviking-server accepts every message, and stores it once, while some S3 requests fail."""

import time

import pytest

from harness.fake_models import FakeModels
from harness.message_faults import SingleFaults, chat_under_faults, is_accepted
from harness.openviking_environment import Environment
from harness.openviking_server import Server, s3_storage
from harness.s3_deviations import both
from harness.s3_faults import AllConditions, Fault, RandomFaults
from harness.s3_proxy import S3Proxy
from harness.s3_servers import KEY, SECRET
from harness.support import FULL, stress_seed

pytestmark = [pytest.mark.integration, pytest.mark.slow]

# A message has about 10 requests, so both runs have about 40 faults.
RATIO, MESSAGES = (0.02, 12) if FULL else (0.06, 4)
LATE_REQUEST_S = 12  # for which a failed request may still arrive


class FailedCleanups:
    """Wraps the handler `faults`, and records each lock file whose DELETE was lost twice in a row.

    On MinIO, a lost DELETE blocks its session until the lock file expires after 30 s, which is also how long OpenViking
    waits for a lock. If the DELETE of the expired file is lost too, OpenViking refuses the waiting message.
    """

    def __init__(self, faults: RandomFaults):
        self._faults, self._left_behind, self.paths = faults, set(), []

    def __call__(self, request, forward):
        if request.method != "DELETE" or ".ovlock" not in request.path:
            return self._faults(request, forward)
        was_left_behind = request.path in self._left_behind
        self._left_behind.add(request.path)

        def apply(sent):
            self._left_behind.discard(request.path)
            return forward(sent)

        reply = self._faults(request, apply)
        if was_left_behind and request.path in self._left_behind:
            self.paths.append(request.path)
        return reply


def check_that_the_exit_outwaits_a_failed_put(server: Server, faults: SingleFaults) -> None:
    """The lock that guards later writes ends with the process."""
    put = ("PUT", "/tree/p/default/user/default/sessions/SESSION/messages.jsonl", 0)
    faults.begin("talk0", put, Fault(is_reset=False, is_applied=False))
    start_s = time.monotonic()
    assert is_accepted(server, "talk0", "last") and put in faults.names
    server.stop()
    assert time.monotonic() - start_s >= LATE_REQUEST_S


# On MinIO, a failed DELETE of a lock file delays its session for 30 s.
@pytest.mark.full
@pytest.mark.parametrize("store", ["all_conditions", "minio"])
def test_no_message_is_lost_doubled_or_refused(store, minio, tmp_path):
    environment, faults, single = Environment(tmp_path / "venv"), RandomFaults(stress_seed(1)), SingleFaults()
    environment.install()
    cleanups = FailedCleanups(faults)
    handler = cleanups if store == "minio" else both(faults, AllConditions(minio))
    with FakeModels() as models, S3Proxy(minio, both(single, handler)) as proxy:
        settings = {**models.settings(), "storage": s3_storage(proxy.url, KEY, SECRET, prefix="p")}
        with Server(environment, tmp_path / "server", settings) as server:
            server.start()
            counts = chat_under_faults(server, minio, "p", faults, RATIO, MESSAGES)
            assert (counts["lost"], counts["doubled"]) == (0, 0), counts
            assert counts["refused"] <= len(cleanups.paths), (counts, cleanups.paths)
            assert counts["faults"] >= 20, counts
            check_that_the_exit_outwaits_a_failed_put(server, single)
