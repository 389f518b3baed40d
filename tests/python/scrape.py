"""Scrapes the Prometheus endpoint of a client. Arguments: a directory, the port. Prints "done"."""

import socket
import sys
import urllib.error
import urllib.request

from harness import stand_in

stand_in.install()
import ragfs_python  # noqa: E402

root, port = sys.argv[1], int(sys.argv[2])


def get(path: str) -> tuple[int, str]:
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}{path}", timeout=10) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, ""


def new_client():
    return ragfs_python.RAGFSBindingClient(config={"service_name": "s"})


client = new_client()
client.mount("localfs", "/local", {"local_dir": root})
client.write("/local/f", b"x")
for _ in range(3):
    client.read("/local/f")
# Neither a silent connection nor a malformed request may block the scrape.
silent = socket.create_connection(("127.0.0.1", port))
with socket.create_connection(("127.0.0.1", port)) as malformed:
    malformed.sendall(b"\x00" * 20_000)
status, page = get("/metrics")
assert status == 200, status
for line in (
    'ragfs_operations_total{mount="/local",operation="read"} 3',
    "ragfs_mounts 1",
    "ragfs_cache_enabled 1",
    'ragfs_cache_file_hit_total{provider="embedded",mount="/local"} 3',
):
    assert line in page.splitlines(), f"{line} is not in\n{page}"
assert get("/else")[0] == 404
second = new_client()  # the address is in use, so this client serves no metrics
del second
assert get("/metrics")[0] == 200
del client
try:
    socket.create_connection(("127.0.0.1", port), timeout=5).close()
    sys.exit("the endpoint is still open after the client was destroyed")
except ConnectionRefusedError:
    pass
print("done")
