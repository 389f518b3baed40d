#!/usr/bin/env bash
# Usage: scripts/build_packages.sh [deb] [wheel] [wheels] [3.N]...     (default: deb wheel)
#
# Builds packages into build/packages/. All of them link the libraries in build/release, which are compiled once.
#
#   deb     the Debian package
#   wheel   the wheel for the interpreter PYTHON, by default python3
#   wheels  the wheels for Python 3.10 to 3.14, with interpreters from conda-forge; needs micromamba, mamba or conda
#   3.N     one of these wheels
#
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

# build_wheel INTERPRETER
build_wheel() {
  local tools=$scratch/tools/bin work tag
  scripts/install_packages.sh build python packaging
  tag=$("$1" -I -c 'import sys; print("cp%d%d" % sys.version_info[:2])')
  work=$(mktemp -d -p "$scratch")
  if [[ ! -d $tools ]]; then
    # pip finds no SDK for Python 3.13 and later. The machines are those of pyproject.toml.
    [[ $(uname -m) != x86_64 ]] || scripts/install_test_tools.sh yuanrong
    scripts/build.sh release ragfs ragfs_openviking_client  # for cmake/ReleaseLibraries.cmake
    "$1" -I -m venv "$scratch/tools"
    "$tools/pip" install --quiet --disable-pip-version-check 'auditwheel>=6.4' patchelf 'pip>=22.3' 'wheel>=0.45'
  fi
  # Without CXX, the build would use the compiler command with which the interpreter was built.
  CXX=${CXX:-c++} "$tools/pip" --python "$(command -v "$1")" wheel --verbose --disable-pip-version-check --no-deps \
    --wheel-dir "$work" --config-settings=build-dir="build/wheel/$tag" .
  # Copies the shared libraries into the wheel, and tags it with the oldest glibc that it runs on. Debian's ICU
  # and spdlog need GLIBCXX_3.4.30, which manylinux_2_34 lacks, and its static ICU is not position-independent.
  PATH=$tools:$PATH auditwheel repair --exclude libdatasystem.so --wheel-dir "$work/repaired" "$work"/*.whl
  "$tools/wheel" unpack --dest "$work/unpacked" "$work"/repaired/*.whl
  "$tools/python3" scripts/add_wheel_licenses.py "$work"/unpacked/*
  rm -f "$output"/*-"$tag"-*.whl
  "$tools/wheel" pack --dest-dir "$output" "$work"/unpacked/*  # also rewrites RECORD
}

(($#)) || set -- deb wheel
kinds=()
for kind in "$@"; do
  case $kind in
    deb | wheel | 3.1[0-4]) kinds+=("$kind") ;;
    wheels) kinds+=(3.{10..14}) ;;
    *)
      echo "usage: scripts/build_packages.sh [deb] [wheel] [wheels] [3.10 to 3.14]..." >&2
      exit 2
      ;;
  esac
done
mkdir -p "$output"
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
for kind in "${kinds[@]}"; do
  case $kind in
    deb) build_deb ;;
    wheel) build_wheel "${PYTHON:-python3}" ;;
    *)
      scripts/install_test_tools.sh "python$kind"
      build_wheel "$PWD/build/python$kind/bin/python3"
      ;;
  esac
done
ls "$output"/*
