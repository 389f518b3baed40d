#!/usr/bin/env bash
# Usage: scripts/build_packages.sh [deb] [wheel]     (default: both)
#
# Builds the Debian package and the wheel into build/packages/. PYTHON names the interpreter that the wheel is for.
# DEBFULLNAME and DEBEMAIL name the maintainer of the Debian package.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
output=build/packages

build_deb() {
  scripts/install_packages.sh build packaging
  scripts/build.sh release ragfs_programs ragfs_shared
  cpack --config build/release/CPackConfig.cmake -B "$scratch"
  rm -f "$output"/*.deb
  mv "$scratch"/*.deb "$output"
}

build_wheel() {
  local tools=$scratch/tools/bin
  scripts/install_packages.sh build python packaging
  "${PYTHON:-python3}" -I -m venv "$scratch/tools"
  "$tools/pip" install --quiet --disable-pip-version-check 'auditwheel>=6.4' patchelf 'wheel>=0.45'
  "$tools/pip" wheel --verbose --disable-pip-version-check --no-deps --wheel-dir "$scratch" \
    --config-settings=build-dir=build/wheel .
  # Copies the shared libraries into the wheel, and tags it with the oldest glibc that it runs on.
  PATH=$tools:$PATH auditwheel repair --wheel-dir "$scratch/repaired" "$scratch"/*.whl
  "$tools/wheel" unpack --dest "$scratch/unpacked" "$scratch"/repaired/*.whl
  "$tools/python3" scripts/add_wheel_licenses.py "$scratch"/unpacked/*
  rm -f "$output"/*.whl
  "$tools/wheel" pack --dest-dir "$output" "$scratch"/unpacked/*  # also rewrites RECORD
}

(($#)) || set -- deb wheel
for kind in "$@"; do
  if [[ $kind != deb && $kind != wheel ]]; then
    echo "usage: scripts/build_packages.sh [deb] [wheel]" >&2
    exit 2
  fi
done
mkdir -p "$output"
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
for kind in "$@"; do "build_$kind"; done
ls "$output"/*
