"""Two processes with `shared: true`: each immediately reads the other's writes.

Arguments: a directory, and "other" for the child process, which writes each line of its input.
"""

import subprocess
import sys

import oracle

oracle.stand_in_for_openviking()
import ragfs_python  # noqa: E402

client = ragfs_python.RAGFSBindingClient(config={"service_name": "t"})
client.mount("localfs", "/local", {"local_dir": sys.argv[1]})
if len(sys.argv) > 2:
    for line in sys.stdin:
        client.write("/local/f", line.strip().encode())
        print("written", flush=True)
    sys.exit(0)

with subprocess.Popen([sys.executable, __file__, sys.argv[1], "other"], text=True, stdin=subprocess.PIPE,
                      stdout=subprocess.PIPE) as other:
    for text in ("one", "two", "six"):  # equal lengths, so the size does not reveal the change
        other.stdin.write(text + "\n")
        other.stdin.flush()
        assert other.stdout.readline() == "written\n"
        assert client.read("/local/f") == text.encode()
        client.write("/local/f", b"own")
        assert client.read("/local/f") == b"own"
    other.stdin.close()
    assert other.wait() == 0
assert client.cache_stats()["on"]
print("done")
