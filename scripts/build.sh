#!/usr/bin/env bash
# Usage: scripts/build.sh PRESET [TARGET...]
#
# Configures and builds a CMake preset in build/PRESET. RAGFS_BUILD_JOBS sets the number of parallel compilers.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
preset=${1:?usage: scripts/build.sh PRESET [TARGET...]}
shift

missing=()
compiler=${CXX:-c++}
for tool in "${compiler%% *}" cmake ninja pkg-config; do
  command -v "$tool" > /dev/null || missing+=("$tool")
done
if [ "${#missing[@]}" -gt 0 ]; then
  echo "Cannot build: these programs are missing: ${missing[*]}. See docs/getting-started/install.md." >&2
  echo "To see the demonstration in a container: docker compose --file deploy/demo.yaml up --build" >&2
  exit 1
fi

echo "Building in build/$preset ..."
# CMake cannot reuse the cache of a checkout that was moved.
fresh=()
recorded=$(sed -n 's/^CMAKE_HOME_DIRECTORY:INTERNAL=//p' "build/$preset/CMakeCache.txt" 2> /dev/null) || true
[ "$recorded" -ef . ] || fresh=(--fresh)
# Always configure, so that a newly installed library is found.
cmake --preset "$preset" "${fresh[@]}" > /dev/null
exec ninja -C "build/$preset" -j "$(scripts/build_jobs.sh)" "$@"
