#!/usr/bin/env bash
# Prints the number of parallel compilers: RAGFS_BUILD_JOBS, or one per core if there is 1.5 GiB of memory for each.
set -euo pipefail
jobs=$(awk -v cores="$(nproc)" '/^MemTotal:/ { n = int($2 / 1572864); print (n < 1 ? 1 : n < cores ? n : cores) }' \
  /proc/meminfo)
echo "${RAGFS_BUILD_JOBS:-$jobs}"
