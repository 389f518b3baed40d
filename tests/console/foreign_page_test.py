"""A foreign page in a real browser cannot dequeue a message from a server without tokens."""

import http.server
import json
import threading

import pytest

from browser import chromium
from harness.server import Server

pytestmark = pytest.mark.integration


class ForeignSite(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        rules = {"prefetch": [{"urls": [self.server.target], "referrer_policy": "no-referrer"}]}
        self.send_response(302 if self.path == "/redirect" else 200)
        self.send_header("Location", self.server.target)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(f'<script type="speculationrules">{json.dumps(rules)}</script>'.encode())


def test_safety_of_a_queue_against_prefetches_and_redirects():
    queue = "/api/v1/files?path=/queue/jobs"
    with (
        Server(mounts=[{"path": "/queue", "type": "queuefs", "queue": {"db_path": ":memory:"}}]) as server,
        chromium() as browser,
        http.server.ThreadingHTTPServer(("127.0.0.1", 0), ForeignSite) as site,
    ):
        assert server.request("POST", "/api/v1/directories?path=/queue/jobs")[0] == 201
        assert server.request("PUT", f"{queue}/enqueue", b"job")[0] == 200
        site.target = f"{server.url}{queue}/dequeue"
        threading.Thread(target=site.serve_forever, daemon=True).start()
        try:
            browser.driver.get(f"http://127.0.0.1:{site.server_port}/prefetch")
            browser.wait(lambda: server.metric("ragfs_http_forbidden_total") >= 1, "rejected prefetch")
            browser.driver.get(f"http://127.0.0.1:{site.server_port}/redirect")
            browser.see("body", "address bar")
        finally:
            site.shutdown()
        assert server.request("GET", f"{queue}/size")[2] == b"1"
