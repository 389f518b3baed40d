#!/usr/bin/env bash
# Usage: bench/peers/with_disk_peers.sh COMMAND...
#
# Builds foyer, and runs COMMAND with the commands of both peers in its environment.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# foyer is skipped if it cannot be built.
if CARGO_TARGET_DIR=build/foyer cargo build --release --manifest-path bench/peers/foyer/Cargo.toml >&2; then
  export RAGFS_BENCH_FOYER=$PWD/build/foyer/release/foyer_bench
fi
export RAGFS_BENCH_MOONCAKE="$PWD/build/venv/bin/python3 $PWD/bench/peers/mooncake_disk.py"
exec "$@"
