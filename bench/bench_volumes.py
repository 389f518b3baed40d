#!/usr/bin/env python3
# Calls of our Python module and of upstream's on NFS, SMB and sshfs. Needs root.
"""Usage: bench/run volumes [--quick]. Prints our time over upstream's, with default settings."""

import json
import os
import sys
from pathlib import Path

from harness import upstream
from harness.call_context import ctx_of
from harness.module_process import ModuleProcess
from harness.support import BUILD
from harness.volumes import mounted_volume, run_in_guest
from paired import measure, print_table

FILES = 20  # in each round
DATA = b"x" * 4096
CTX = ctx_of("/local/account")
# Each row uses the files that the rows above it have used.
ROWS = {
    "first_read": lambda client, path: client.read(path, ctx=CTX),
    "read": lambda client, path: client.read(path, ctx=CTX),
    "stat": lambda client, path: client.stat(path, ctx=CTX),
    "ls": lambda client, path: client.ls(os.path.dirname(path), ctx=CTX),
    "write": lambda client, path: client.write(path, DATA, ctx=CTX),
}


def call_for_each_file(client, row: str, round_number: int) -> None:
    for number in range(FILES):
        ROWS[row](client, f"/local/account/{round_number}/{number}.md")


def client_with_files(volume, module: Path, rounds: int) -> ModuleProcess:
    directory = volume.new_directory()
    for round_number in range(rounds):
        folder = directory.second / f"account/{round_number}"
        folder.mkdir(parents=True)
        for number in range(FILES):
            (folder / f"{number}.md").write_bytes(DATA)
    return ModuleProcess("localfs", {"local_dir": str(directory.first)}, module)


def measure_volume(kind: str, rounds: int) -> dict:
    rows = {}
    with (
        mounted_volume(kind) as volume,
        client_with_files(volume, BUILD / "python", rounds) as ours,
        client_with_files(volume, upstream.directory(), rounds) as theirs,
    ):
        clients = {"ours": ours, "upstream": theirs}
        for row in ROWS:
            samples = measure(
                lambda name, number, row=row: clients[name](call_for_each_file, row, number),
                dict.fromkeys(clients, ()),
                warm=False,
                rounds=range(rounds, rounds),
                seconds=0,
                control=("ours", "upstream"),
            )
            low, median, high = (round(ratio, 2) for ratio in samples["upstream"].speedup_quartiles(samples["ours"]))
            times = {f"{name}_us": round(samples[name].median_ms() * 1000 / FILES) for name in clients}
            rows[f"{kind}.{row}"] = {**times, "over_upstream": median, "spread": [low, high]}
    return rows


def main() -> None:
    rounds = 7 if "--quick" in sys.argv else 21
    if "--in-guest" in sys.argv:
        print(json.dumps(measure_volume("nfs4", rounds) | measure_volume("smb", rounds)))
        return
    if os.geteuid() != 0:
        sys.exit(f"{__doc__}\nIt needs root for its mounts.")
    upstream.directory()  # the guest cannot download it
    output = run_in_guest([sys.executable, __file__, "--in-guest", *sys.argv[1:]], timeout_s=1800)
    rows = json.loads(output.splitlines()[-1]) | measure_volume("sshfs", rounds)
    print_table("Calls on a volume", rows)
    print(json.dumps({"rounds": rounds, "results": rows}))


if __name__ == "__main__":
    main()
