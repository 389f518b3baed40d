#!/usr/bin/env bash
# Part of ./run: fails if this system cannot build RAGFS even with the packages that apt offers. Installs nothing.
# It must also run in macOS's Bash 3.
set -euo pipefail

refuse() {
  echo "Cannot build RAGFS here: $1. Nothing was installed; see docs/getting-started/install.md." >&2
  echo "This command runs the demonstration in a container:" >&2
  echo "  docker compose --file deploy/demo.yaml up --build" >&2
  exit 1
}

# require_version NAME VERSION MINIMUM
require_version() {
  printf '%s\n' "$3" "$2" | sort --version-sort --check=quiet || refuse "$1 has version $2, but $3 or later is needed"
}

[[ $OSTYPE == linux* ]] || refuse "it needs Linux"

read -r -a compiler <<< "${CXX:-c++}"
if command -v "${compiler[0]}" > /dev/null; then
  macros=$("${compiler[@]}" -dM -E -x c++ /dev/null)
  if [[ $macros =~ __clang_major__\ ([0-9]+) ]]; then
    require_version clang "${BASH_REMATCH[1]}" 19
  elif [[ $macros =~ __GNUC__\ ([0-9]+) ]]; then
    require_version GCC "${BASH_REMATCH[1]}" 12
  fi
elif [[ $(getconf GNU_LIBC_VERSION 2> /dev/null) =~ glibc\ 2\.([0-9]+) ]] && ((BASH_REMATCH[1] < 36)); then
  # apt may have no package lists yet. Releases with such a glibc, like Ubuntu 22.04, come with GCC 11 at most.
  refuse "this system's default compiler is older than GCC 12"
fi

if [[ $(cmake --version 2> /dev/null) =~ version\ ([0-9.]+) ]]; then
  require_version CMake "${BASH_REMATCH[1]}" 3.25
elif [[ $(LC_ALL=C apt-cache policy cmake 2> /dev/null) =~ Candidate:\ ([0-9.]+) ]]; then
  require_version "apt's CMake" "${BASH_REMATCH[1]}" 3.25
fi
